"""A Service's load balancer is known by its address and its targets."""

from ipaddress import IPv4Network

import pytest
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.load_balancers import LoadBalancerTarget
from hcloud.locations import Location

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner.balancer_owner import Owner, balancer_owner
from oxide_components.clients.hetzner.billing import look_up_billing
from oxide_components.common.facts import naming
from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL
from tests.support.hetzner_steps import client, new_network, new_server, wait_for_actions

SUBNET = "10.0.1.0/24"
SERVICE = {SERVICE_LABEL: "uid"}
OXIDE = naming.labels("staging")


@pytest.fixture
def cloud():
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        yield client(root)


@pytest.mark.parametrize(
    ("labels", "address", "target", "neighbour_labels", "owner"),
    [
        (SERVICE, "10.0.1.5", "own", {}, Owner.OURS),
        (SERVICE, "10.0.1.5", None, OXIDE, Owner.OURS),
        (SERVICE, "10.0.1.5", None, {}, Owner.UNSURE),
        (SERVICE, "10.0.1.5", "neighbour", OXIDE, Owner.FOREIGN),
        (SERVICE, "10.0.2.9", None, OXIDE, Owner.FOREIGN),
        ({}, "10.0.1.5", "own", OXIDE, Owner.FOREIGN),
    ],
)
def test_the_cost_includes_what_is_not_foreign(
    cloud, labels, address, target, neighbour_labels, owner
):
    network = new_network(cloud, SUBNET, "10.0.2.0/24", ip_range="10.0.0.0/16")
    own = new_server(cloud, "own", labels=naming.labels("demo"))
    neighbour = new_server(cloud, "neighbour", labels=neighbour_labels)
    wait_for_actions(own.attach_to_network(network, ip="10.0.1.2"))
    wait_for_actions(neighbour.attach_to_network(network, ip="10.0.2.2"))
    balancer = cloud.load_balancers.create(
        "web", LoadBalancerType("lb11"), location=Location("nbg1"), labels=labels
    ).load_balancer
    wait_for_actions(balancer.attach_to_network(network, ip=address))
    if target:
        server = cloud.servers.get_by_name(target)
        wait_for_actions(balancer.add_target(LoadBalancerTarget("server", server)))
    for changed in (own, neighbour, balancer):
        changed.reload()

    billing = look_up_billing(cloud, "demo", IPv4Network(SUBNET), [own])

    assert balancer_owner(balancer, network.id, [SUBNET], [neighbour]) is owner
    assert bool(billing.service_balancers) == (owner is not Owner.FOREIGN)
