"""
Obstacles to a destroy, a node removal or a new node, with the official client on the emulator.
"""

from typing import Any

import pytest
from hcloud import Client
from hcloud.firewalls import FirewallResource, FirewallResourceLabelSelector
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.locations import Location
from hcloud.networks import BoundNetwork
from hcloud.servers import BoundServer, ServerCreatePublicNetwork

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.cluster.hetzner import conflicts
from oxide_components.cluster.hetzner.deletion_refusals import deletion_refusal
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.teardown.obstacles import DestroyGuardProps, obstacles
from oxide_components.engine.run import Run
from tests.support.hetzner_steps import new_network, new_server, wait_for_actions

pytest_plugins = ["tests.support.hetzner_fixtures"]

OWN = {"cluster": "demo"}
_LOCATION = Location("nbg1")


class Cluster:
    """One control plane with all its Hetzner objects, and an unrelated server."""

    def __init__(self, cloud: Client) -> None:
        self.cloud = cloud
        self.network: BoundNetwork = new_network(cloud, "10.0.0.0/24", "10.0.1.0/24")
        self.network = self.network.update(labels=OWN)
        self.address = cloud.primary_ips.create(
            "ipv4", "demo-cp-1-ipv4", location=_LOCATION, labels={**OWN, "pool": "cp", "index": "1"}
        ).primary_ip
        group = cloud.placement_groups.create("demo-cp-1", "spread", labels=OWN)
        self.group = group.placement_group
        self.firewall = cloud.firewalls.create("demo-control-plane", labels=OWN).firewall
        self.node = new_server(
            cloud,
            "demo-cp-1",
            labels={**OWN, "pool": "cp", "index": "1", "stack": "oxide.dev"},
            networks=[self.network],
            public_net=ServerCreatePublicNetwork(ipv4=self.address),
            placement_group=self.group,
            firewalls=[self.firewall],
        )
        self.shop: BoundServer = new_server(cloud, "shop", labels={"team": "web"})

    def obstacles(self, **changes: Any) -> str:
        """Everything that would block a destroy, as one string."""
        props = {
            "cluster_name": "demo",
            "network_id": str(self.network.id),
            "subnets": ["10.0.0.0/24", "10.0.1.0/24"],
            "pools": ["cp"],
            "stack": "oxide.dev",
            **changes,
        }
        return "\n".join(obstacles(Project("demo", self.cloud), DestroyGuardProps(**props)))


@pytest.fixture
def cluster(cloud: Client) -> Cluster:
    return Cluster(cloud)


def test_nothing_blocks_the_destroy_of_a_cluster_that_shares_no_resource(cluster: Cluster) -> None:
    assert cluster.obstacles(delete_volumes=True, own_network=True) == ""
    cluster.node.delete().wait_until_finished()
    assert cluster.obstacles() == ""
    cluster.network.delete()
    assert cluster.obstacles() == ""


@pytest.mark.parametrize(
    ("resource", "command"),
    [
        ("network", "hcloud network disable-protection lab delete"),
        ("address", "hcloud primary-ip disable-protection demo-cp-1-ipv4 delete"),
        ("node", "hcloud server disable-protection demo-cp-1 delete rebuild"),
    ],
)
def test_each_protection_is_named_with_its_command(
    cluster: Cluster, resource: str, command: str
) -> None:
    rebuild = {"rebuild": True} if resource == "node" else {}
    wait_for_actions(getattr(cluster, resource).change_protection(delete=True, **rebuild))
    assert command in cluster.obstacles()


def test_foreign_users_of_the_network_firewall_and_placement_group_are_reported(
    cluster: Cluster,
) -> None:
    cloud = cluster.cloud
    shop = cluster.shop
    balancer = cloud.load_balancers.create(
        "front", LoadBalancerType("lb11"), location=_LOCATION, network=cluster.network
    )
    selector = FirewallResourceLabelSelector(selector="team=web")
    target = FirewallResource("label_selector", label_selector=selector)
    wait_for_actions(balancer.action, *cluster.firewall.apply_to_resources([target]))
    wait_for_actions(shop.power_off())
    wait_for_actions(shop.add_to_placement_group(cluster.group))
    message = cluster.obstacles()

    assert "hcloud load-balancer detach-from-network front" in message
    assert "firewall demo-control-plane: still in use by shop" in message
    assert "demo-control-plane --type label_selector --label-selector team=web`" in message
    assert "placement group demo-cp-1: still in use by shop" in message


@pytest.mark.parametrize("is_destroy", [True, False])
def test_a_server_that_is_autoscaled_during_the_check_is_no_obstacle(
    cluster, monkeypatch, is_destroy
):
    cloud = cluster.cloud
    list_servers = cloud.servers.get_all

    def list_then_scale_up(**options):
        servers = list_servers(**options)
        monkeypatch.undo()
        labels = {**OWN, "pool": "burst", "hcloud/node-group": "demo-burst-1a2b"}
        shared = {"firewalls": [cluster.firewall], "placement_group": cluster.group}
        new_server(cloud, "demo-burst-1a2b-5", labels=labels, **shared)
        return servers

    monkeypatch.setattr(cloud.servers, "get_all", list_then_scale_up)

    if is_destroy:
        assert cluster.obstacles() == ""
    else:
        assert deletion_refusal(Project("demo", cloud), ["demo-cp-1"], pools=["burst"]) is None


def test_a_protected_primary_ip_blocks_the_removal_of_its_node(cluster: Cluster) -> None:
    def refusal(*names: str, **others: Any) -> str | None:
        return deletion_refusal(Project("demo", cluster.cloud), names, **others)

    assert refusal("demo-cp-1") is None
    wait_for_actions(cluster.address.change_protection(delete=True))
    # Users may rename objects.
    cluster.address.update(name="office")
    assert "hcloud primary-ip disable-protection office delete" in str(refusal("demo-cp-1"))
    assert refusal("demo-cp-2", pools=["burst"], load_balancer=True) is None


def test_an_ip_conflict_names_the_server_that_has_the_address(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hetzner_api, "lookup_client", lambda *_: cluster.cloud)
    wait_for_actions(cluster.shop.attach_to_network(cluster.network, ip="10.0.0.9"))
    wanted = {"demo-cp-1": str(cluster.node.private_net[0].ip), "demo-api": "10.0.0.9"}
    (reason,) = conflicts.conflicts(Run(), "demo", wanted)
    assert reason.startswith("server shop has 10.0.0.9 in the cluster's network, but demo-api")
