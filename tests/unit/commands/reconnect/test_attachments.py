"""`oxide reconnect` detaches a volume from the wrong server, but never while it may be mounted."""

from datetime import UTC, datetime, timedelta

import pytest

from oxide_components.cluster.storage.reconnect.executor import TIMEOUT
from tests.support.fakes.commands.surveyed_cluster import NOT_READY
from tests.support.fakes.kubernetes.shop import DRIVER, FIRST, SECOND, SHOP
from tests.support.fakes.kubernetes.stored_objects import ATTACHMENTS, LEASES


@pytest.fixture
def volume(shop):
    """Its pod and its VolumeAttachment are on the first worker."""
    volume = shop.bound_volume(on=SECOND)
    shop.attachment(FIRST)
    return volume


def _pod(demo):
    return demo.kubernetes.objects[f"{SHOP}/pods/db-0"]


def _mount(demo, volume):
    demo.node(SECOND)["status"]["volumesInUse"] = [f"kubernetes.io/csi/{DRIVER}^{volume.id}"]


def test_only_the_misplaced_volume_is_detached_and_loses_its_attachment(
    demo, shop, reconnect, volume
):
    bystander = shop.volume("web", on=SECOND, **{"pvc-name": "web"})
    shop.pv(bystander, claim="web")
    shop.claim("web", name="web", volumeName=bystander.name)
    shop.attachment(SECOND, pv=bystander.name)

    result = reconnect(typed="yes\n")

    assert result.code == 0, result
    assert (shop.holder_of(volume), shop.holder_of(bystander)) == (None, SECOND)
    assert demo.kubernetes.writes == [("DELETE", f"{ATTACHMENTS}/csi-{FIRST}")]
    assert demo.talos_calls == []


@pytest.mark.parametrize("typed", ["", "no\n"])
def test_nothing_changes_without_a_confirmation(demo, shop, reconnect, volume, typed):
    result = reconnect(typed=typed)

    assert result.code == 1
    assert str(volume.id) in result.output
    assert (shop.holder_of(volume), demo.kubernetes.writes) == (SECOND, [])


def test_a_volume_with_a_second_attachment_stays_attached(demo, shop, reconnect, volume):
    shop.attachment(SECOND)

    assert reconnect("--yes").code == 0
    assert shop.holder_of(volume) == SECOND
    assert list(demo.kubernetes.named(ATTACHMENTS)) == [f"csi-{SECOND}"]


@pytest.mark.parametrize(
    "situation",
    [
        "mounted",
        "not ready",
        "unregistered",
        "silent",
        "stale",
        "pod there",
        "pod lost",
        "pod unscheduled",
        "pod terminating",
    ],
)
def test_a_volume_that_may_be_mounted_is_left_after_the_wait(
    demo, shop, reconnect, clock, volume, situation
):
    def expire_lease():
        renewed = (datetime.now(UTC) - timedelta(hours=1)).isoformat()
        demo.kubernetes.add(LEASES, {"metadata": {"name": SECOND}, "spec": {"renewTime": renewed}})

    {
        "mounted": lambda: _mount(demo, volume),
        "not ready": lambda: demo.node(SECOND)["status"].update(conditions=NOT_READY),
        "unregistered": lambda: demo.kubernetes.objects.pop(f"/api/v1/nodes/{SECOND}"),
        "silent": expire_lease,
        "stale": lambda: demo.node(SECOND)["spec"].update(providerID="hcloud://1"),
        "pod there": lambda: _pod(demo)["spec"].update(nodeName=SECOND),
        "pod lost": lambda: _pod(demo)["spec"].update(nodeName="demo-old-1"),
        "pod unscheduled": lambda: _pod(demo)["spec"].pop("nodeName"),
        "pod terminating": lambda: _pod(demo)["metadata"].update(deletionTimestamp="now"),
    }[situation]()

    result = reconnect("--yes")

    assert (result.code, shop.holder_of(volume)) == (1, SECOND)
    assert f"volume {volume.id}: is not reconnected" in result.output
    assert TIMEOUT <= clock.now < TIMEOUT + 30


@pytest.mark.parametrize(("node", "holder"), [(SECOND, SECOND), (FIRST, None)])
def test_the_volume_waits_until_the_pod_of_a_deleted_node_has_moved(
    demo, shop, reconnect, clock, node, holder
):
    def move():
        _pod(demo)["spec"]["nodeName"] = node
        shop.attachment(node, attached=node == SECOND)

    volume = shop.bound_volume(on=SECOND)
    shop.attachment("demo-old-1")
    _pod(demo)["spec"]["nodeName"] = "demo-old-1"
    clock.after(60, move)

    assert reconnect("--yes").code == 0
    assert shop.holder_of(volume) == holder
    assert clock.now >= 60


def test_the_volume_is_detached_once_the_node_has_unmounted_it(
    demo, shop, reconnect, clock, volume
):
    _mount(demo, volume)
    clock.after(100, demo.node(SECOND)["status"]["volumesInUse"].clear)

    assert reconnect("--yes").code == 0
    assert (shop.holder_of(volume), clock.now >= 100) == (None, True)


def test_a_mount_during_the_previous_volumes_step_is_seen(demo, shop, reconnect):
    def mount_second(method, _path):
        if method == "DELETE":
            _mount(demo, second)

    first = shop.volume("first", **{"pvc-name": "first"})
    shop.pv(first, policy="Retain", claim="first")
    shop.attachment(FIRST, pv=first.name)
    second = shop.bound_volume(on=SECOND)
    demo.kubernetes.before_request = mount_second

    assert reconnect("--yes").code == 1
    assert shop.holder_of(second) == SECOND


def test_a_volume_that_moves_during_the_last_look_stays_on_its_new_server(
    demo, shop, reconnect, volume
):
    def move(_method, path):
        if path == "/api/v1/pods" and demo.requests().get("GET /volumes/{id}") == 1:
            volume.detach().wait_until_finished()
            volume.attach(shop.server(FIRST)).wait_until_finished()

    demo.kubernetes.before_request = move

    assert reconnect("--yes").code == 0
    assert shop.holder_of(volume) == FIRST


def test_a_server_that_starts_after_it_was_seen_off_keeps_its_volume(demo, shop, reconnect, volume):
    def start(_method, path):
        # The plan has listed the volumes once, and the first round does so again.
        is_first_round = demo.requests()["GET /volumes"] == 2
        if path == ATTACHMENTS and is_first_round and shop.server(SECOND).status == "off":
            shop.server(SECOND).power_on().wait_until_finished()

    shop.server(SECOND).power_off().wait_until_finished()
    _mount(demo, volume)
    demo.kubernetes.before_request = start

    assert reconnect("--yes").code == 1
    assert (shop.server(SECOND).status, shop.holder_of(volume)) == ("running", SECOND)


def test_a_refused_detach_is_repeated_only_after_another_look(demo, shop, reconnect, clock, volume):
    path = f"/volumes/{volume.id}/actions/detach"
    demo.fault(kind="error", method="POST", path=path, status=423, code="locked", count=1)
    clock.after(0.1, lambda: _mount(demo, volume))

    assert reconnect("--yes").code == 1
    assert shop.holder_of(volume) == SECOND


def test_a_volume_is_taken_from_a_foreign_server_only_if_that_is_off(demo, shop, reconnect, clock):
    server = shop.foreign_server()
    volume = shop.bound_volume(on="other")
    shop.attachment(FIRST)

    assert reconnect("--yes").code == 1
    assert (shop.holder_of(volume), demo.kubernetes.writes, clock.now) == ("other", [], 0)

    server.power_off().wait_until_finished()
    assert reconnect("--yes").code == 0
    assert shop.holder_of(volume) is None


@pytest.mark.parametrize(("is_attached_by_program", "holder"), [(False, None), (True, FIRST)])
def test_the_volume_of_a_static_pv_that_the_snapshot_lacks_is_detached(
    demo, shop, reconnect, is_attached_by_program, holder
):
    volume = shop.cloud.volumes.create(10, "media", server=shop.server(FIRST)).volume
    kinds = ["volume:Volume", *["volumeAttachment:VolumeAttachment"] * is_attached_by_program]
    for kind in kinds:
        demo.record(f"hcloud:index/{kind}", "media")
        demo.resources[-1]["id"] = str(volume.id)
    spec = {"csi": {"driver": DRIVER, "volumeHandle": str(volume.id)}}
    demo.record(
        "kubernetes:core/v1:PersistentVolume", "media", metadata={"name": "media"}, spec=spec
    )
    assert ("PV media" in demo.findings()) == (holder is None)

    assert reconnect("--yes").code == 0
    assert (shop.holder_of(volume), demo.kubernetes.writes) == (holder, [])


def test_a_volume_that_talos_mounts_stays_attached(demo, shop, reconnect):
    volume = shop.volume(on=FIRST)
    inputs = demo.resource("Node", FIRST)["inputs"]
    inputs["machine_configuration"] += f"# /dev/disk/by-id/scsi-0HC_Volume_{volume.id}\n"

    assert reconnect("--yes").code == 0
    assert (shop.holder_of(volume), demo.kubernetes.writes) == (FIRST, [])


@pytest.mark.parametrize(
    "change", ["new pod there", "new pod unscheduled", "successor lost", "not ready", "silent"]
)
def test_a_change_between_the_listing_and_the_detach_is_seen(demo, shop, reconnect, volume, change):
    def replace_pod():
        del demo.kubernetes.objects[f"{SHOP}/pods/db-0"]
        shop.pod("successor", "db", "demo-old-1")

    def change_once(_method, _path):
        if demo.requests().get("GET /volumes/{id}"):
            demo.kubernetes.before_request = lambda *_: None
            changes[change]()

    lease = {"metadata": {"name": SECOND}, "spec": {"renewTime": "2020-01-01T00:00:00Z"}}
    changes = {
        "new pod there": lambda: shop.pod("new", "db", SECOND),
        "new pod unscheduled": lambda: shop.pod("new", "db", ""),
        "successor lost": replace_pod,
        "not ready": lambda: demo.node(SECOND)["status"].update(conditions=NOT_READY),
        "silent": lambda: demo.kubernetes.add(LEASES, lease),
    }
    demo.kubernetes.before_request = change_once

    assert reconnect("--yes").code == 1
    assert shop.holder_of(volume) == SECOND
