"""Deletions at the Hetzner emulator, next to similar objects that must survive."""

import pytest
from hcloud.firewalls import FirewallResource, FirewallResourceLabelSelector
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.load_balancers import LoadBalancerTarget
from hcloud.locations import Location
from hcloud.networks import NetworkRoute
from hcloud.servers import ServerCreatePublicNetwork

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.hetzner.address_swap import AddressSwap
from oxide_components.cluster.hetzner.image_builder import remove_snapshots
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.hetzner.temporary_access import TemporaryFirewalls
from oxide_components.cluster.nodes.roster_props import RosterProps
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts import naming
from oxide_components.engine.properties import load
from oxide_components.provider.nodes.roster_quota import make_room
from oxide_components.provider.teardown.cloud_cleanup import CloudCleanupLifeCycle
from tests.support.fakes.nodes.removal_cluster import roster_props
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run
from tests.support.hetzner_steps import client, new_network, new_server, wait_for_actions

OWN = {"cluster": "demo", naming.LABEL_UID: "ours"}
NAMESAKE = {"cluster": "demo", naming.LABEL_UID: "theirs"}
"""The labels of another cluster with the same name."""

WORKER = "demo-worker-1"
LOCATION = Location(name="nbg1")


@pytest.fixture
def cloud():
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        this_run().account = Account(token=TOKEN, endpoint=f"{root}/v1")
        this_run().shared(Handovers, "demo").record_uid("ours")
        yield client(root)


@pytest.fixture
def project(cloud):
    return Project("demo", cloud, "ours")


@pytest.fixture
def swap(project):
    return AddressSwap(project, WORKER, is_control_plane=False)


def _names(collection):
    return [resource.name for resource in collection.get_all()]


def _free_address(cloud, name, labels=OWN):
    return cloud.primary_ips.create("ipv4", name, location=LOCATION, labels=labels).primary_ip


def _server_with_address(cloud, address_name, labels=OWN):
    """A server that is off, so that Hetzner would allow a change of its primary IP."""
    only_ipv4 = ServerCreatePublicNetwork(enable_ipv6=False)
    server = new_server(cloud, WORKER, start_after_create=False, public_net=only_ipv4)
    server.public_net.primary_ipv4.update(name=address_name, labels=labels)
    return cloud.servers.get_by_id(server.id)


def test_an_address_change_releases_only_the_nodes_unused_old_ip(cloud, swap):
    _server_with_address(cloud, f"{WORKER}-ipv4-old-1")
    _free_address(cloud, f"{WORKER}-ipv4-old-2", NAMESAKE)
    _free_address(cloud, f"{WORKER}-ipv4-new")
    _free_address(cloud, "demo-worker-2-ipv4-old-3")
    bystanders = _names(cloud.primary_ips)
    _free_address(cloud, f"{WORKER}-ipv4-old-4")

    swap.release(keep=False)

    assert _names(cloud.primary_ips) == bystanders


def test_an_address_change_keeps_the_users_own_primary_ip(cloud, swap):
    server = _server_with_address(cloud, "mail", {"team": "mail"})
    swap.reserve(server, {})

    swap.exchange(server)
    swap.release(keep=False)

    assert cloud.primary_ips.get_by_name("mail").assignee_id is None


def test_a_cancelled_address_change_keeps_a_new_ip_that_is_already_assigned(cloud, swap):
    swap.cancel(_server_with_address(cloud, f"{WORKER}-ipv4-new"))

    assert _names(cloud.primary_ips) == [f"{WORKER}-ipv4-new"]


def _control_plane_address(cloud, index, owner):
    labels = naming.labels("demo", pool="cp", index=index) | owner
    _free_address(cloud, f"demo-cp-{index}-ipv4", labels)


def _free_quota(control_planes, removed):
    roster = load(RosterProps, roster_props(control_planes, 1) | {"run": this_run()})
    make_room(roster, removed, staying=[WORKER])


def test_freeing_quota_deletes_only_primary_ips_that_are_certainly_the_clusters(cloud):
    _control_plane_address(cloud, 2, OWN)
    _control_plane_address(cloud, 3, NAMESAKE)
    _control_plane_address(cloud, 4, {})

    _free_quota(control_planes=1, removed=["demo-cp-2", "demo-cp-3"])

    assert _names(cloud.primary_ips) == ["demo-cp-3-ipv4", "demo-cp-4-ipv4"]


def test_a_joined_pool_does_not_delete_a_control_planes_ip_to_free_quota(cloud):
    _control_plane_address(cloud, 1, OWN)

    _free_quota(control_planes=0, removed=["demo-worker-2"])

    assert _names(cloud.primary_ips) == ["demo-cp-1-ipv4"]


def _destroy(network):
    props = {
        "cluster_name": "demo",
        "network_id": str(network.id),
        "subnets": ["10.0.1.0/24"],
        "pod_cidr": "10.0.16.0/20",
        "route_prefix_length": 25,
    }
    DictLifeCycle(CloudCleanupLifeCycle()).delete("demo", props)


@pytest.fixture
def network(cloud):
    return new_network(cloud, "10.0.3.0/24", ip_range="10.0.0.0/16")


def test_a_destroy_keeps_the_old_primary_ip_that_another_server_uses(cloud, network):
    _server_with_address(cloud, f"{WORKER}-ipv4-old-1")
    _free_address(cloud, f"{WORKER}-ipv4-old-2")

    _destroy(network)

    assert _names(cloud.primary_ips) == [f"{WORKER}-ipv4-old-1"]


def test_a_destroy_keeps_routes_outside_the_pod_cidr(network):
    for destination in ("10.0.16.0/25", "10.0.64.0/25"):
        wait_for_actions(network.add_route(NetworkRoute(destination, "10.0.1.2")))

    _destroy(network)

    network.reload()
    assert [route.destination for route in network.routes] == ["10.0.64.0/25"]


def test_a_destroy_keeps_another_clusters_autoscaled_server_in_the_same_network(cloud, network):
    for name, owner in (("own", OWN), ("bystander", NAMESAKE)):
        labels = owner | {naming.NODE_GROUP_LABEL: "demo-burst"}
        new_server(cloud, name, labels=labels, networks=[network])

    _destroy(network)

    assert _names(cloud.servers) == ["bystander"]


def test_a_destroy_keeps_the_talos_image_of_another_cluster_without_a_uid(cloud):
    server = new_server(cloud, "builder")
    for cluster in ("demo", "other"):
        labels = {"cluster": cluster, naming.LABEL_IMAGE: "x86"}
        wait_for_actions(server.create_image(cluster, "snapshot", labels).action)

    remove_snapshots(this_run().account, "demo", uid="ours", urn=None)

    images = cloud.images.get_all(label_selector=naming.LABEL_IMAGE)
    assert [image.description for image in images] == ["other"]


def test_a_destroy_keeps_the_users_firewall_with_the_selector_of_a_temporary_one(cloud):
    firewalls = TemporaryFirewalls(cloud, "oxide.dev", ["demo"])
    access = firewalls.allow("203.0.113.7", expiry=0)
    targets = [
        FirewallResource("label_selector", label_selector=FirewallResourceLabelSelector(selector))
        for selector in access.selectors
    ]
    cloud.firewalls.create("office", resources=targets)

    firewalls.remove_unneeded()

    assert _names(cloud.firewalls) == ["office"]


def test_no_target_is_removed_from_another_clusters_load_balancer(cloud, project):
    servers = [new_server(cloud, name) for name in ("first", "second")]
    balancer = cloud.load_balancers.create(
        "demo-api", LoadBalancerType(name="lb11"), location=LOCATION, labels=NAMESAKE
    ).load_balancer
    for server in servers:
        wait_for_actions(balancer.add_target(LoadBalancerTarget("server", server)))

    project.set_target("demo-api", servers[0].id, on=False)

    balancer.reload()
    assert len(balancer.targets) == 2
