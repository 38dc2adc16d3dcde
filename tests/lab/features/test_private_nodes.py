"""Clusters with some or all nodes private. helpers/matrix.py covers them in existing networks."""

from collections.abc import Callable, Iterator

import pytest
from hcloud.networks import NetworkRoute

from lab import vpn
from lab.instance import Lab
from tests.lab.helpers.nat_gateway import nat_gateway, own_network, up_with_gateway
from tests.lab.helpers.node_events import of_stack
from tests.lab.helpers.stacks import Stack
from tests.support.hetzner_steps import wait_for_actions
from tests.support.soak import only_in_soak

NAT = "10.0.2.2"


@pytest.fixture
def vpn_connection(lab: Lab) -> Iterator[None]:
    """The operator is in the lab's private networks."""
    vpn.connect(lab)
    yield
    vpn.disconnect(lab)


def test_a_private_cluster_is_created_scaled_and_destroyed_over_a_vpn(
    new_stack: Callable[..., Stack], vpn_connection: None
) -> None:
    stack = new_stack(
        "hidden",
        controlPlanes="1",
        workers="1",
        network__publicNodes="none",
        network__natGateway=NAT,
        api__loadBalancer="private",
    )
    stack.unset("adminCidrs")
    gateway = up_with_gateway(stack, NAT)

    outputs = stack.outputs()
    assert outputs["endpoint"] == "https://10.0.0.254:6443"
    assert {node["publicAddress"] for node in outputs["nodes"]} == {""}
    assert "127." not in outputs["kubeconfig"] + outputs["talosconfig"]
    assert {"primary IPs", "firewalls"}.isdisjoint(stack.cloud_objects())
    network = stack.cloud.networks.get_by_name("hidden")
    assert network is not None
    assert [(r.destination, r.gateway) for r in network.routes or []] == [("0.0.0.0/0", NAT)]
    assert len(stack.ready_nodes()) == 2

    # Exercise every kind of node access: drain, reboot, gates, adding a node and removing one.
    stack.set(
        "talos.patches.controlPlanes[0]", 'machine: {udev: {rules: ["SUBSYSTEM==\\"net\\""]}}'
    )
    stack.set("workers", "2")
    assert stack.up().changes == {"created": 4, "updated": 2}
    stack.set("workers", "1")
    stack.up()
    assert len(stack.consistent_nodes()) == 2

    gateway.delete()
    stack.destroy()
    assert stack.cloud_objects() == {}


@only_in_soak
def test_nodes_without_a_route_to_the_internet_pull_no_images(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack(
        "offline",
        controlPlanes="1",
        workers="1",
        network__publicNodes="controlPlanes",
        network__natGateway=NAT,
        rollout__nodeTimeout="20",
    )

    # No server has the gateway's IP address.
    failed = stack.run("up", "--yes", "--skip-preview")
    assert failed.code != 0
    assert "offline-worker-1 after 20 s" in failed.text
    assert {event.node for event in of_stack(stack, "join")} == {"offline-cp-1"}
    # The node's other waits depend on how fast the control plane starts.
    (pulls, *_) = [
        event.detail
        for event in of_stack(stack, "waits")
        if event.node == "offline-worker-1" and "failed to pull image" in event.detail
    ]
    assert f"the default route goes to {NAT}, where no running server" in pulls

    gateway = nat_gateway(stack.cloud, own_network(stack, 2), NAT)
    stack.set("rollout.nodeTimeout", "180")
    stack.up()
    assert len(stack.consistent_nodes()) == 2

    # Existing nodes keep working without the route, but new nodes cannot start.
    route = NetworkRoute("0.0.0.0/0", NAT)
    wait_for_actions(own_network(stack, 3).delete_route(route))
    stack.set("workers", "2")
    stack.set("rollout.nodeTimeout", "20")
    failed = stack.run("up", "--yes", "--skip-preview")
    assert failed.code != 0
    assert "offline-worker-2 after 20 s" in failed.text
    assert stack.ready_nodes() == ["offline-cp-1", "offline-worker-1"]

    stack.set("rollout.nodeTimeout", "180")
    stack.ok("refresh", "--yes", "--skip-preview")
    stack.up()
    assert len(stack.consistent_nodes()) == 3
    gateway.delete()
    stack.destroy()
    assert stack.cloud_objects() == {}
