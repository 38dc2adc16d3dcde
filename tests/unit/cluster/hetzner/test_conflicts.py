"""Names and IP addresses that a run would assign but that are already in use."""

from types import SimpleNamespace
from typing import Any

import pytest
from requests import ConnectTimeout

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.common.facts import naming
from oxide_components.provider.identity import cluster_identity
from oxide_components.provider.identity.cluster_identity import ClusterIdentityLifeCycle
from oxide_components.provider.nodes.roster import RosterLifeCycle
from tests.support.fakes.nodes.removal_cluster import roster_props
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle
from tests.support.fakes.pulumi.identities import NEW_CLUSTER

NODES = {"demo-cp-1": "10.0.0.2"}
GROWN = {**NODES, "demo-cp-2": "10.0.0.3", "demo-cp-3": "10.0.0.4", "demo-api": "10.0.0.9"}


def _hetzner_object(name: str, address: str, network: int = 7, **labels: str) -> Any:
    link = SimpleNamespace(network=SimpleNamespace(id=network), ip=address)
    return SimpleNamespace(id=name, name=name, labels=labels, private_net=[link])


@pytest.fixture
def hetzner(monkeypatch: pytest.MonkeyPatch) -> dict[str, list[Any]]:
    """Hetzner's objects by kind."""
    objects: dict[str, list[Any]] = {
        "networks": [SimpleNamespace(id=7, name="demo", labels={"cluster": "demo"})],
        "servers": [],
        **{kind: [] for kind in ("load_balancers", "firewalls", "placement_groups", "primary_ips")},
    }
    client = SimpleNamespace(
        **{kind: SimpleNamespace(get_all=lambda k=kind, **_: objects[k]) for kind in objects}
    )
    monkeypatch.setattr(hetzner_api, "lookup_client", lambda *_: client)
    monkeypatch.setattr(cluster_identity, "client_problem", lambda _talos_version: None)
    return objects


def _refusals(before: dict[str, str] | None, after: dict[str, str], **changes: Any) -> list[str]:
    olds = {**NEW_CLUSTER, "contract": "v1.13", "fixed_addresses": before, **changes}
    news = {**NEW_CLUSTER, "fixed_addresses": after, **changes}
    return [
        failure.reason
        for failure in DictLifeCycle(ClusterIdentityLifeCycle()).check(olds, news).failures
    ]


def test_the_error_for_a_taken_ip_address_names_its_holder(
    hetzner: dict[str, list[Any]],
) -> None:
    """
    Regression: a server or load balancer was created and billed, but could not join the network.
    """
    hetzner["servers"] = [
        _hetzner_object("demo-cp-1", "10.0.0.2", cluster="demo"),
        _hetzner_object("vpn", "10.0.0.3"),
    ]
    hetzner["servers"][1].private_net[0].alias_ips = ["10.0.0.4"]
    hetzner["load_balancers"] = [
        _hetzner_object("front", "10.0.0.9"),
        _hetzner_object("far", "10.0.0.3", network=8),
    ]
    first, second, third = sorted(_refusals(NODES, GROWN))

    assert first.startswith("load balancer front has 10.0.0.9")
    assert "but demo-api needs that IP address" in first
    assert second.startswith("server vpn has 10.0.0.3")
    assert "`hcloud server detach-from-network vpn --network 7`" in second
    # A further address of the same server.
    assert third.startswith("server vpn has 10.0.0.4")


def test_a_taken_server_or_load_balancer_name_is_rejected_in_the_preview(
    hetzner: dict[str, list[Any]],
) -> None:
    hetzner["servers"] = [
        _hetzner_object("demo-cp-2", "192.0.2.7", network=8),
        _hetzner_object("demo-api", "", 8),
    ]
    (reason,) = _refusals(NODES, GROWN)
    assert reason.startswith("server demo-cp-2 has a name that the cluster needs")

    hetzner["load_balancers"] = [_hetzner_object("demo-api", "", 8)]
    olds: dict[str, Any] = {}
    news = {**NEW_CLUSTER, "fixed_addresses": {"demo-api": "10.0.0.9"}}
    new = DictLifeCycle(ClusterIdentityLifeCycle()).check(olds, news).failures
    assert new[-1].reason.startswith("load balancer demo-api has a name")


def test_a_new_worker_whose_name_is_taken_is_rejected(hetzner: dict[str, list[Any]]) -> None:
    hetzner["servers"] = [
        _hetzner_object("demo-worker-2", "", 8),
        _hetzner_object("demo-worker-3", "", cluster="demo"),
    ]
    provider = DictLifeCycle(RosterLifeCycle())
    (refusal,) = provider.check(roster_props(1, 1), roster_props(1, 3)).failures
    assert refusal.reason.startswith("server demo-worker-2 has a name that the cluster needs")
    assert provider.check(roster_props(1, 3), roster_props(1, 3)).failures == []


def test_a_new_worker_is_rejected_if_a_renamed_cluster_server_has_its_name(
    hetzner: dict[str, list[Any]],
) -> None:
    labels = naming.labels("demo", pool="worker", index=1)
    hetzner["servers"] = [_hetzner_object("demo-worker-2", "", 8, **labels)]
    provider = DictLifeCycle(RosterLifeCycle())
    (refusal,) = provider.check(roster_props(1, 1), roster_props(1, 2)).failures

    assert "the server of demo-worker-1 was renamed to demo-worker-2, but" in refusal.reason
    assert "`hcloud server update demo-worker-2 --name demo-worker-1`" in refusal.reason


def test_the_clusters_own_servers_cause_no_ip_address_conflict(
    hetzner: dict[str, list[Any]],
) -> None:
    # A user has renamed it and removed its labels.
    hetzner["servers"] = [_hetzner_object("renamed", "10.0.0.2")]
    assert _refusals(NODES, NODES) == []
    # An earlier release has recorded no addresses.
    hetzner["servers"] = [
        _hetzner_object("demo-cp-1", "10.0.0.2"),
        _hetzner_object("any", "10.0.0.9", cluster="demo"),
    ]
    assert _refusals(None, GROWN) == []


def test_an_existing_network_is_checked_for_conflicts_by_its_id(
    hetzner: dict[str, list[Any]],
) -> None:
    hetzner["servers"] = [_hetzner_object("vpn", "10.0.0.3", network=9)]
    assert _refusals(NODES, GROWN) == []
    assert len(_refusals(NODES, GROWN, network_id=9)) == 1


def test_the_conflict_check_passes_while_hetzner_is_unreachable(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def time_out(**_selector: Any) -> Any:
        raise ConnectTimeout("timed out")

    client = SimpleNamespace(servers=SimpleNamespace(get_all=time_out))
    monkeypatch.setattr(cluster_identity, "client_problem", lambda _talos_version: None)
    monkeypatch.setattr(hetzner_api, "lookup_client", lambda *_: client)
    assert _refusals(NODES, GROWN) == []
