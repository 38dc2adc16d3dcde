"""In a shared network, a destroy deletes only the routes and load balancers of its own cluster."""

from collections.abc import Iterator
from typing import Any

import pytest
from hcloud import Client
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.load_balancers import LoadBalancerTarget
from hcloud.locations import Location
from hcloud.networks import BoundNetwork, NetworkRoute

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.teardown import leftovers
from oxide_components.common.facts import naming
from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL
from oxide_components.errors import OxideError
from oxide_components.provider.teardown.cloud_cleanup import CloudCleanupLifeCycle
from oxide_components.provider.teardown.destroy_guard import DestroyGuardLifeCycle
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run
from tests.support.hetzner_steps import client, new_network, new_server, wait_for_actions

OWN_SUBNETS = ["10.0.0.0/24", "10.0.1.0/24"]
TO_A_NODE = "10.0.16.128/25"
ROUTES = {
    TO_A_NODE: "10.0.1.2",
    # A VPN gateway in the user's subnet, and one that had an address in the workers' subnet.
    "10.0.20.0/24": "10.0.2.2",
    "10.0.21.0/25": "10.0.2.2",
    "10.0.22.0/24": "10.0.1.9",
}


@pytest.fixture
def cloud() -> Iterator[Client]:
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        this_run().account = Account(token=TOKEN, endpoint=f"{root}/v1")
        yield client(root)


@pytest.fixture
def network(cloud: Client) -> BoundNetwork:
    return new_network(cloud, "10.0.2.0/24", *OWN_SUBNETS, ip_range="10.0.0.0/16")


def _props(network: BoundNetwork, **more: Any) -> dict[str, Any]:
    common = {"cluster_name": "demo", "network_id": str(network.id), "subnets": OWN_SUBNETS}
    return {**common, "pod_cidr": "10.0.16.0/20", **more}


def _service_balancer(cloud, network, name, address, target=None):
    created = cloud.load_balancers.create(
        name, LoadBalancerType(name="lb11"), location=Location(name="nbg1")
    )
    wait_for_actions(created.action)
    balancer = created.load_balancer.update(labels={SERVICE_LABEL: name})
    wait_for_actions(balancer.attach_to_network(network, ip=address))
    if target:
        wait_for_actions(
            balancer.add_target(LoadBalancerTarget("server", target, use_private_ip=True))
        )
    return balancer


@pytest.mark.parametrize(
    ("recorded", "deleted", "is_warned"),
    [(25, {TO_A_NODE}, False), (0, set(), False), (None, set(), True)],
    ids=["native routing", "tunnel", "state of an older release"],
)
def test_only_the_routes_to_nodes_are_deleted(
    network: BoundNetwork,
    monkeypatch: pytest.MonkeyPatch,
    recorded: int | None,
    deleted: set[str],
    is_warned: bool,
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(leftovers, "log_warning", lambda _urn, text: warnings.append(text))
    for destination, gateway in ROUTES.items():
        wait_for_actions(network.add_route(NetworkRoute(destination, gateway)))

    DictLifeCycle(CloudCleanupLifeCycle()).delete(
        "demo", _props(network, route_prefix_length=recorded)
    )

    network.reload()
    assert {route.destination for route in network.routes} == ROUTES.keys() - deleted
    command = f"hcloud network remove-route --destination {TO_A_NODE} --gateway 10.0.1.2"
    assert [command in warning for warning in warnings] == [True] * is_warned


def test_the_load_balancer_of_a_different_cluster_in_the_workers_subnet_is_kept(
    cloud: Client, network: BoundNetwork
) -> None:
    foreign_server = new_server(cloud, "k3s-worker", labels={})
    wait_for_actions(foreign_server.attach_to_network(network, ip="10.0.2.5"))
    own_server = new_server(cloud, "demo-worker-1", labels=naming.labels("demo"))
    wait_for_actions(own_server.attach_to_network(network, ip="10.0.1.2"))
    _service_balancer(cloud, network, "ours", "10.0.1.5", own_server)
    _service_balancer(cloud, network, "theirs", "10.0.1.6", foreign_server)

    with pytest.raises(
        OxideError, match="load balancer theirs does not belong to the cluster"
    ) as refused:
        DictLifeCycle(DestroyGuardLifeCycle()).delete("demo", _props(network))
    own_server.delete().wait_until_finished()
    DictLifeCycle(CloudCleanupLifeCycle()).delete("demo", _props(network))

    assert "load balancer ours" not in str(refused.value)
    assert [balancer.name for balancer in cloud.load_balancers.get_all()] == ["theirs"]


@pytest.mark.parametrize("is_ours", [True, False])
def test_a_load_balancer_without_targets_stops_a_destroy_beside_another_tools_servers(
    cloud, network, is_ours
):
    foreign_server = new_server(cloud, "k3s-master", labels={})
    wait_for_actions(foreign_server.attach_to_network(network, ip="10.0.2.5"))
    balancer = _service_balancer(cloud, network, "idle", "10.0.1.6")
    guard = DictLifeCycle(DestroyGuardLifeCycle())

    with pytest.raises(OxideError, match="idle has no server as its target") as refused:
        guard.delete("demo", _props(network))

    if is_ours:
        assert f"`hcloud load-balancer delete {balancer.id}`" in str(refused.value)
        balancer.delete()
    else:
        assert f"detach-from-network {balancer.id} --network {network.id}`" in str(refused.value)
        wait_for_actions(balancer.detach_from_network(network))
    guard.delete("demo", _props(network))
    DictLifeCycle(CloudCleanupLifeCycle()).delete("demo", _props(network))
    assert len(cloud.load_balancers.get_all()) == (0 if is_ours else 1)


def test_a_protected_load_balancer_without_targets_is_kept_and_stops_nothing(cloud, network):
    gateway = new_server(cloud, "nat", labels={})
    wait_for_actions(gateway.attach_to_network(network, ip="10.0.2.5"))
    balancer = _service_balancer(cloud, network, "idle", "10.0.1.6")
    wait_for_actions(balancer.change_protection(delete=True))

    DictLifeCycle(DestroyGuardLifeCycle()).delete("demo", _props(network))
    DictLifeCycle(CloudCleanupLifeCycle()).delete("demo", _props(network))

    assert [kept.private_net for kept in cloud.load_balancers.get_all()] == [[]]


@pytest.mark.parametrize("neighbour", ["none", "other network", "Oxide"])
def test_a_load_balancer_without_targets_is_deleted_if_no_other_tool_can_own_it(
    cloud, network, neighbour
):
    if neighbour == "other network":
        new_server(cloud, "k3s-master", labels={})
    if neighbour == "Oxide":
        server = new_server(cloud, "staging-cp-1", labels=naming.labels("staging"))
        wait_for_actions(server.attach_to_network(network, ip="10.0.2.5"))
    _service_balancer(cloud, network, "idle", "10.0.1.6")

    DictLifeCycle(DestroyGuardLifeCycle()).delete("demo", _props(network))
    DictLifeCycle(CloudCleanupLifeCycle()).delete("demo", _props(network))

    assert cloud.load_balancers.get_all() == []
