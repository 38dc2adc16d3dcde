"""What has become of a volume, with and without Kubernetes and the state."""

import pytest

from oxide_components.cluster.storage.volumes import VolumeState, cluster_volume, cluster_volumes
from oxide_components.commands.state.recorded_cluster import recorded_cluster
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.commands.survey.comparison import StackComparison
from oxide_components.errors import OxideError
from tests.support.fakes.kubernetes.shop import FIRST, PVS, SECOND, Shop


@pytest.fixture
def shop(demo):
    return Shop(demo)


def _compare(demo, *, has_api=True):
    # This writes the state for the `pulumi` script.
    demo.attempt("status", "--timeout=20")
    api = demo.kubernetes.client() if has_api else None
    return StackComparison.of(recorded_cluster(PulumiCli(None)), api)


def _volume_in_each_state(demo, shop):
    def volume(name, phase=None, **options):
        created = shop.volume(name, **options, **{"pvc-name": name})
        if phase:
            shop.pv(created, phase, "Retain", claim=name)
        return created

    volumes = {
        VolumeState.FOREIGN: volume("foreign", "Bound", cluster="staging"),
        VolumeState.BOUND: volume("bound", "Bound"),
        VolumeState.AVAILABLE: volume("available", "Available"),
        VolumeState.RESERVED: volume("reserved", "Available"),
        VolumeState.CREATING: volume("creating"),
        VolumeState.DECLARED: volume("declared"),
        VolumeState.LOST: volume("lost", on=FIRST),
        VolumeState.ATTACHED: volume("attached", "Released", on=FIRST),
        VolumeState.PROTECTED: volume("protected", "Released"),
        VolumeState.RELEASED: volume("released", "Released"),
        VolumeState.WITHOUT_PV: volume("kept"),
    }
    del demo.kubernetes.named(PVS)["pvc-available"]["spec"]["claimRef"]
    shop.claim("creating", name="creating")
    demo.record("hcloud:index/volume:Volume", "declared")
    demo.resources[-1]["id"] = str(volumes[VolumeState.DECLARED].id)
    volumes[VolumeState.PROTECTED].change_protection(delete=True).wait_until_finished()
    return {str(volume.id): state for state, volume in volumes.items()}


def test_the_listing_and_the_second_look_give_each_volume_its_state(demo, shop):
    states = _volume_in_each_state(demo, shop)
    comparison = _compare(demo)

    assert {id_: cluster_volume(comparison, id_).state for id_ in states} == states
    assert {
        id_: cluster_volume(comparison.looked_again(id_), id_).state for id_ in states
    } == states
    assert not comparison.is_restore_unsettled


def test_without_kubernetes_the_use_of_each_volume_is_unknown(demo, shop):
    volume = shop.bound_volume()
    shop.volume("foreign", cluster="staging")
    comparison = _compare(demo, has_api=False)

    (entry,) = cluster_volumes(comparison)

    assert (entry.id, entry.state, entry.claim) == (str(volume.id), "unknown", "shop/db")
    with pytest.raises(OxideError):
        comparison.looked_again(entry.id)


def test_a_second_pv_that_is_bound_outweighs_a_released_one(demo, shop):
    shop.pv(shop.volume(), "Released", "Retain")
    released = demo.kubernetes.named(PVS)["pvc-old"]
    demo.kubernetes.add(
        PVS, {**released, "metadata": {"name": "own"}, "status": {"phase": "Bound"}}
    )

    (entry,) = cluster_volumes(_compare(demo))

    assert (entry.state, entry.pv.name) == ("bound", "own")


def test_the_second_look_sees_a_new_reservation_and_lists_nothing(demo, shop):
    volume = shop.volume()
    comparison = _compare(demo)
    assert cluster_volumes(comparison)[0].state == "without PV"
    shop.pv(volume, "Available")
    paths = []
    demo.kubernetes.before_request = lambda _method, path: paths.append(path)

    assert (
        cluster_volume(comparison.looked_again(str(volume.id)), str(volume.id)).state == "reserved"
    )
    assert set(paths) == {f"{PVS}/pvc-old", "/api/v1/namespaces/shop/persistentvolumeclaims/db"}


@pytest.mark.parametrize("is_refreshed", [False, True])
@pytest.mark.parametrize("has_booted", [False, True])
def test_a_restore_is_settled_by_a_refresh_and_the_workers_boot(
    demo, shop, is_refreshed, has_booted
):
    shop.volume()
    number = demo.record_restore()
    if is_refreshed:
        demo.resource("ApiGate", "api")["outputs"]["refreshed_restores"] = number
    if has_booted:
        demo.boot(FIRST, SECOND)
    comparison = _compare(demo)

    assert comparison.is_restore_unsettled == (not (is_refreshed and has_booted))
    assert cluster_volumes(comparison)[0].is_lost == (not is_refreshed)
