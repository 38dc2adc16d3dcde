"""Names and IP addresses that a run would assign but that are already in use."""

from types import SimpleNamespace
from typing import Any

import pytest
from requests import ConnectTimeout

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.common.facts import naming
from oxide_components.provider.identity import cluster_identity as identity
from oxide_components.provider.identity.cluster_identity import ClusterIdentityLifeCycle
from oxide_components.provider.nodes.resources.roster import RosterLifeCycle
from tests.support.dict_life_cycle import DictLifeCycle
from tests.support.identities import BORN
from tests.support.removal_cluster import roster_props

NODES = {"demo-cp-1": "10.0.0.2"}
GROWN = {**NODES, "demo-cp-2": "10.0.0.3", "demo-cp-3": "10.0.0.4", "demo-api": "10.0.0.9"}


def _thing(name: str, address: str, network: int = 7, **labels: str) -> Any:
    link = SimpleNamespace(network=SimpleNamespace(id=network), ip=address)
    return SimpleNamespace(id=name, name=name, labels=labels, private_net=[link])


@pytest.fixture
def hetzner(monkeypatch: pytest.MonkeyPatch) -> dict[str, list[Any]]:
    """Hetzner's objects by kind."""
    found: dict[str, list[Any]] = {
        "networks": [SimpleNamespace(id=7, name="demo", labels={"cluster": "demo"})],
        "servers": [],
        **{kind: [] for kind in ("load_balancers", "firewalls", "placement_groups", "primary_ips")},
    }
    client = SimpleNamespace(
        **{kind: SimpleNamespace(get_all=lambda k=kind, **_: found[k]) for kind in found}
    )
    monkeypatch.setattr(hetzner_api, "lookup_client", lambda *_: client)
    monkeypatch.setattr(identity, "client_problem", lambda _talos_version: None)
    return found


def _refusals(before: dict[str, str] | None, after: dict[str, str], **changes: Any) -> list[str]:
    olds = {**BORN, "contract": "v1.13", "fixed_addresses": before, **changes}
    news = {**BORN, "fixed_addresses": after, **changes}
    return [
        one.reason for one in DictLifeCycle(ClusterIdentityLifeCycle()).check(olds, news).failures
    ]


def test_a_taken_address_is_rejected_with_the_name_of_who_has_it(
    hetzner: dict[str, list[Any]],
) -> None:
    """
    Regression: a server or load balancer was created and billed, but could not join the network.
    """
    hetzner["servers"] = [
        _thing("demo-cp-1", "10.0.0.2", cluster="demo"),
        _thing("vpn", "10.0.0.3"),
    ]
    hetzner["servers"][1].private_net[0].alias_ips = ["10.0.0.4"]
    hetzner["load_balancers"] = [_thing("front", "10.0.0.9"), _thing("far", "10.0.0.3", network=8)]
    first, second, third = sorted(_refusals(NODES, GROWN))

    assert first.startswith("load balancer front has 10.0.0.9")
    assert "but demo-api needs that IP address" in first
    assert second.startswith("server vpn has 10.0.0.3")
    assert "`hcloud server detach-from-network vpn --network 7`" in second
    # A further address of the same server.
    assert third.startswith("server vpn has 10.0.0.4")


def test_a_taken_name_is_rejected_before_addresses_are_paid_for(
    hetzner: dict[str, list[Any]],
) -> None:
    hetzner["servers"] = [_thing("demo-cp-2", "192.0.2.7", network=8), _thing("demo-api", "", 8)]
    (reason,) = _refusals(NODES, GROWN)
    assert reason.startswith("server demo-cp-2 has a name that the cluster needs")

    hetzner["load_balancers"] = [_thing("demo-api", "", 8)]
    olds: dict[str, Any] = {}
    news = {**BORN, "fixed_addresses": {"demo-api": "10.0.0.9"}}
    new = DictLifeCycle(ClusterIdentityLifeCycle()).check(olds, news).failures
    assert new[-1].reason.startswith("load balancer demo-api has a name")


def test_a_new_worker_whose_name_is_taken_is_rejected(hetzner: dict[str, list[Any]]) -> None:
    hetzner["servers"] = [
        _thing("demo-worker-2", "", 8),
        _thing("demo-worker-3", "", cluster="demo"),
    ]
    provider = DictLifeCycle(RosterLifeCycle())
    (refusal,) = provider.check(roster_props(1, 1), roster_props(1, 3)).failures
    assert refusal.reason.startswith("server demo-worker-2 has a name that the cluster needs")
    assert provider.check(roster_props(1, 3), roster_props(1, 3)).failures == []


def test_an_own_server_that_has_got_the_name_of_a_new_one_is_named(
    hetzner: dict[str, list[Any]],
) -> None:
    labels = naming.labels("demo", pool="worker", index=1)
    hetzner["servers"] = [_thing("demo-worker-2", "", 8, **labels)]
    provider = DictLifeCycle(RosterLifeCycle())
    (refusal,) = provider.check(roster_props(1, 1), roster_props(1, 2)).failures

    assert "the server of demo-worker-1 was renamed to demo-worker-2, but" in refusal.reason
    assert "`hcloud server update demo-worker-2 --name demo-worker-1`" in refusal.reason


def test_what_the_cluster_has_is_its_own(hetzner: dict[str, list[Any]]) -> None:
    # A user has renamed it and removed its labels.
    hetzner["servers"] = [_thing("renamed", "10.0.0.2")]
    assert _refusals(NODES, NODES) == []
    # An earlier release has recorded no addresses.
    hetzner["servers"] = [
        _thing("demo-cp-1", "10.0.0.2"),
        _thing("any", "10.0.0.9", cluster="demo"),
    ]
    assert _refusals(None, GROWN) == []


def test_an_existing_network_is_known_by_its_id(hetzner: dict[str, list[Any]]) -> None:
    hetzner["servers"] = [_thing("vpn", "10.0.0.3", network=9)]
    assert _refusals(NODES, GROWN) == []
    assert len(_refusals(NODES, GROWN, network_id=9)) == 1


def test_a_silent_hetzner_rejects_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    def silent(**_selector: Any) -> Any:
        raise ConnectTimeout("timed out")

    client = SimpleNamespace(servers=SimpleNamespace(get_all=silent))
    monkeypatch.setattr(identity, "client_problem", lambda _talos_version: None)
    monkeypatch.setattr(hetzner_api, "lookup_client", lambda *_: client)
    assert _refusals(NODES, GROWN) == []
