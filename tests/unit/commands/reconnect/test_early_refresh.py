"""After a restore and a refresh, updates stop until `oxide reconnect` has settled what is lost."""

from datetime import timedelta

import pulumi
import pytest
from hcloud.load_balancers import LoadBalancerTarget
from hcloud.networks import NetworkSubnet

from oxide_components import testing
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.bootstrap import declared_claims
from oxide_components.cluster.state.resource import RecordedResource
from oxide_components.cluster.state.stack_objects import StackState
from oxide_components.common.facts.naming import LABEL_UID
from oxide_components.components.guards import unsettled_restore
from oxide_components.components.guards.unsettled_restore import unless_unsettled
from oxide_components.provider.bootstrap.api_gate import ApiGate
from tests.support.fakes.kubernetes.shop import FIRST, NAME, PVS, SECOND
from tests.support.fakes.pulumi.dict_life_cycle import this_run
from tests.support.fakes.pulumi.engine import Engine, FailedError

STOP = "oxide reconnect --after-restore"


class Updates:
    """Pulumi's runs for the gate of a cluster that has just been restored."""

    def __init__(self, demo):
        self._inputs = {"cluster_name": "demo", "kubeconfig": demo.outputs["kubeconfig"]}
        self.gate = Engine(ApiGate)
        self.gate.up(self._inputs)

    def restore(self):
        self.gate.up({**self._inputs, "restore_from": "etcd.db"})

    def refusal(self, *, refresh=True):
        if refresh:
            self.gate.refresh()
        try:
            self.gate.up(self._inputs)
        except FailedError as error:
            return str(error)
        return ""


@pytest.fixture
def updates(demo, shop, monkeypatch):
    monkeypatch.setattr(this_run(), "account", Account().with_environment())
    server = shop.server("demo-cp-1")
    server.attach_to_network(shop.network).wait_until_finished()
    server.update(labels={**server.labels, LABEL_UID: "uid"})
    updates = Updates(demo)
    demo.record_restore()
    demo.boot(FIRST, SECOND)
    return updates


def test_updates_stop_from_the_first_refresh_until_the_volume_is_reserved(shop, updates, reconnect):
    volume = shop.volume()
    assert updates.refusal(refresh=False) == ""

    assert f"volume {volume.id} of PVC shop/db" in updates.refusal()
    assert STOP in updates.refusal(refresh=False)
    assert "refreshed_restores" not in updates.gate.outputs

    assert reconnect("--after-restore", typed="plain\nyes\n").code == 0
    assert updates.refusal(refresh=False) == updates.refusal() == ""
    assert "refreshed_restores" in updates.gate.outputs


@pytest.mark.parametrize(("arguments", "typed"), [(["--yes"], ""), ([], "plain\nno\n")])
def test_a_volume_that_reconnect_has_left_keeps_the_stop(
    shop, updates, reconnect, arguments, typed
):
    shop.volume()
    shop.balancer()

    assert reconnect("--after-restore", *arguments, typed=typed).code == 1
    assert STOP in updates.refusal()


@pytest.mark.parametrize("kind", ["core/v1:PersistentVolumeClaim", "apps/v1:StatefulSet"])
def test_reconnect_needs_no_answer_after_a_refresh_has_dropped_the_pvc(
    demo, shop, updates, reconnect, monkeypatch, kind
):
    spec = {"storageClassName": "encrypted", "volumeMode": {"ciphertext": "v1:abc"}}
    metadata = {"uid": "old", "namespace": "shop", "name": "data-db-0"}
    if kind.endswith("StatefulSet"):
        spec = {"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": spec}]}
        metadata |= {"uid": "set", "name": "db"}
    state = [{"type": f"kubernetes:{kind}", "outputs": {"metadata": metadata, "spec": spec}}]
    monkeypatch.setattr(
        declared_claims, "read_stack_state", lambda _: StackState(map(RecordedResource, state))
    )
    shop.volume(**{"pvc-name": "data-db-0"})
    updates.restore()
    state.clear()
    # The setting can be left over for a later update.
    updates.restore()
    assert STOP in updates.refusal()
    demo.record("ApiGate", "gate", claims_at_restore=updates.gate.outputs["claims_at_restore"])

    assert reconnect("--after-restore", "--yes").code == 0

    assert demo.kubernetes.named(PVS)["pvc-old"]["spec"]["storageClassName"] == "encrypted"
    assert updates.refusal() == ""


def test_a_volume_that_is_given_up_ends_the_stop(shop, updates):
    volume = shop.volume()
    assert "`hcloud volume remove-label ID pvc-name`" in updates.refusal()

    del volume.labels["pvc-name"]
    volume.update(labels=volume.labels)

    assert updates.refusal(refresh=False) == ""


@pytest.mark.parametrize("lost", ["Service", "StorageClass", "name"])
def test_what_needs_an_update_stops_it_only_until_reconnect_has_listed_it(
    demo, shop, updates, reconnect, lost
):
    if lost == "Service":
        shop.balancer()
    elif lost == "name":
        shop.volume(**{"pvc-name": "x" * 63})
    else:
        shop.volume()
        for name in ("plain", "encrypted"):
            del demo.kubernetes.objects[f"/apis/storage.k8s.io/v1/storageclasses/{name}"]
    assert STOP in updates.refusal()

    assert reconnect("--after-restore", "--yes").code == 1
    assert updates.refusal() == ""


def test_an_earlier_settlement_does_not_cover_the_next_restore(demo, shop, updates, reconnect):
    shop.balancer()
    reconnect("--after-restore", "--yes")
    assert updates.refusal() == ""

    demo.record_restore(timedelta(minutes=-1))

    assert STOP in updates.refusal()


def test_a_released_volume_stops_updates_only_if_it_was_in_use_again(shop, updates):
    shop.pv(shop.volume("kept", **{"pvc-name": "kept"}), "Released", "Retain", claim="kept")
    reused = shop.volume(on=FIRST)
    shop.pv(reused, "Released", "Retain")

    assert f"objects: volume {reused.id} of PVC shop/db." in updates.refusal()


def test_objects_that_are_not_lost_stop_no_update(demo, shop, updates):
    shop.bound_volume(on=FIRST)
    shop.volume("predecessor")
    shop.pv(shop.volume("kept", **{"pvc-name": "kept"}), "Released", "Retain", claim="kept")
    for uid, labels in {
        "neighbour": {"cluster": "staging"},
        "namesake": {"network": "1"},
        "unlabelled": {"cluster": None, "network": None},
    }.items():
        shop.volume(uid, **labels, **{"pvc-name": uid})
    shop.volume("test", **{"pvc-namespace": "oxide-verify", "pvc-name": "oxide-verify"})
    shop.balancer("site")
    shop.service("site")
    shop.balancer("adopted")
    shop.service("new", **{NAME: "adopted"})
    shop.balancer("elsewhere", network=None)
    shop.balancer("shared", targets=[LoadBalancerTarget("server", shop.foreign_server())])

    assert updates.refusal() == ""


def _balancer_in_empty_subnet(shop):
    shop.network.add_subnet(
        NetworkSubnet("10.0.200.0/24", "cloud", "eu-central")
    ).wait_until_finished()
    balancer = shop.balancer(network=None)
    balancer.attach_to_network(shop.network, ip="10.0.200.5").wait_until_finished()
    return balancer


def test_a_load_balancer_in_a_neighbours_subnet_stops_no_update(demo, shop, updates):
    _balancer_in_empty_subnet(shop)

    assert (updates.refusal(), demo.findings()) == ("", {})


def test_without_workers_any_subnet_may_be_the_clusters(shop, updates):
    balancer = _balancer_in_empty_subnet(shop)
    for name in (FIRST, SECOND):
        shop.server(name).delete().wait_until_finished()

    assert f"load balancer {balancer.id}" in updates.refusal()


@pytest.mark.parametrize(
    "doubt", ["bastion", "declared", "pending PVC", "shared network", "other subnet"]
)
def test_diagnose_names_each_doubt_that_stops_updates_and_its_advice_ends_the_stop(
    demo, shop, updates, reconnect, doubt
):
    if doubt == "shared network":
        shop.foreign_server().attach_to_network(shop.network).wait_until_finished()
        subject = f"load balancer {shop.balancer().id}"
    elif doubt == "other subnet":
        balancer = _balancer_in_empty_subnet(shop)
        balancer.add_target(LoadBalancerTarget("server", shop.server(FIRST))).wait_until_finished()
        subject = f"load balancer {balancer.id}"
    else:
        volume = shop.volume(on=shop.foreign_server().name if doubt == "bastion" else None)
        subject = f"volume {volume.id}"
    if doubt == "declared":
        demo.record("hcloud:index/volume:Volume", "imported")
        demo.resources[-1]["id"] = str(volume.id)
    elif doubt == "pending PVC":
        shop.claim()

    assert subject in updates.refusal()
    assert f"`{STOP}`" in demo.findings()[subject]

    assert reconnect("--after-restore", "--yes").code == 0
    assert (updates.refusal(), demo.findings(), demo.kubernetes.writes) == ("", {}, [])


def test_after_a_finished_restore_a_kept_volume_stops_nothing_and_costs_no_request(
    demo, shop, updates
):
    assert updates.refusal() == ""
    shop.volume()
    assert updates.refusal() == ""
    requests = demo.requests()

    assert (updates.refusal(refresh=False), demo.requests()) == ("", requests)


def test_the_stop_lets_an_update_repair_the_api_and_returns_with_it(demo, shop, updates):
    shop.volume()
    assert STOP in updates.refusal()

    demo.close_firewall()
    assert updates.refusal() == ""
    demo.kubernetes.unreachable.clear()

    assert STOP in updates.refusal(refresh=False)


def test_a_failed_listing_does_not_count_as_nothing_lost(demo, updates):
    demo.fault(kind="error", method="GET", path="/volumes", status=404, code="not_found", count=0)

    assert "could not check" in updates.refusal()


@pytest.mark.usefixtures("updates")
@pytest.mark.parametrize("situation", ["lost", "refreshed", "new cluster", "Hetzner is down"])
def test_an_update_that_skips_the_gate_creates_no_application(demo, shop, monkeypatch, situation):
    def program():
        refreshed = demo.record_restore() if situation == "refreshed" else None
        gate = pulumi.ComponentResource("test:index:Gate", "gate")
        gate.refreshed_restores = pulumi.Output.from_input(refreshed)
        text = None if situation == "new cluster" else demo.outputs["kubeconfig"]
        hooks = unless_unsettled(gate, "demo", pulumi.Output.from_input(text), Account())
        pulumi.export("refusal", pulumi.Output.from_input(refusal(*hooks.before_create)))

    async def refusal(hook):
        try:
            await hook.callback(pulumi.ResourceHookArgs("", "", "site", "test:index:Site"))
        except pulumi.RunError as error:
            return str(error)
        return ""

    shop.volume()
    if situation == "Hetzner is down":
        demo.fault(kind="error", path="/servers", status=403, code="forbidden", count=0)
    monkeypatch.setattr(unsettled_restore, "is_offline", lambda: False)

    text = testing.run(program).outputs["refusal"]

    assert STOP in text if situation == "lost" else text == ""
