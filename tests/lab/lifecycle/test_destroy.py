"""
A plain `pulumi destroy` leaves nothing at Hetzner and ends in bounded time, in any cluster state.

test_errors.py destroys a cluster whose API hangs. test_addons.py destroys a dead cluster and one
with a protected load balancer.
"""

import os
import signal
import time
from collections.abc import Callable, Iterator

import pytest

from lab import api
from tests.lab.helpers.manual_deletions import (
    OWN_PROVIDER,
    assert_refused,
    delete_firewall,
    new_claimed_volume,
    refresh_as_advised,
    run_advised,
)
from tests.lab.helpers.stacks import TRACEBACK, WAIT_FOR_CLUSTER, Stack
from tests.support.hetzner_steps import wait_for_actions


@pytest.fixture
def new_cluster(new_stack: Callable[..., Stack]) -> Iterator[Callable[[str, int], Stack]]:
    """
    Creates undeployed stacks with one control plane and some workers, and clears faults afterwards.
    """
    stacks: list[Stack] = []

    def make(name: str, workers: int) -> Stack:
        stacks.append(new_stack(name, controlPlanes="1", workers=str(workers)))
        return stacks[-1]

    yield make
    for stack in stacks:
        api.clear_faults(stack.lab)
        stack.discard()


def test_a_failed_first_up_leaves_nothing_after_a_destroy(
    new_cluster: Callable[[str, int], Stack],
) -> None:
    stack = new_cluster("nostock", 1)
    api.plan_fault(stack.lab, {"kind": "no_stock", "count": 1})
    run = stack.run("up", "--yes", "--skip-preview")
    assert run.code != 0
    assert "resource_unavailable" in run.text

    # The state has no `DestroyGuard` yet.
    delete_firewall(stack, "worker")
    refresh_as_advised(stack, "the firewall nostock-worker")
    _assert_destroyed(stack)


def test_a_cluster_that_was_never_bootstrapped_is_destroyed(
    new_cluster: Callable[[str, int], Stack],
) -> None:
    stack = new_cluster("unborn", 1)
    api.plan_fault(stack.lab, {"kind": "never_boots", "server": "unborn-cp-1"})
    process = stack.start("up", "--yes", "--skip-preview")
    deadline = time.monotonic() + 120
    while len(stack.cloud_objects().get("servers", [])) < 2:
        assert process.poll() is None, "the run ended before the servers were made"
        assert time.monotonic() < deadline, "the servers were never made"
        time.sleep(0.2)
    # The bootstrap keeps waiting after the first Ctrl-C. The second aborts it.
    for _ in range(2):
        os.killpg(process.pid, signal.SIGINT)
        time.sleep(2)
    process.communicate(timeout=120)
    assert stack.own_helpers_left(within=10) == []

    _assert_destroyed(stack)


def test_a_destroy_finishes_after_each_kind_of_object_was_deleted_by_hand(
    new_cluster: Callable[[str, int], Stack],
) -> None:
    stack = new_cluster("holes", 1)
    stack.unset("talos.image")
    stack.set_all({"api.loadBalancer": "private", "network.rdns": "{name}.example.com"})
    stack.set("deleteVolumes", True)
    program = stack.project / "__main__.py"
    program.write_text(program.read_text() + OWN_PROVIDER)
    stack.up()
    volume = new_claimed_volume(stack)
    stack.set("deleteVolumes", False)
    run_advised(stack, assert_refused(stack, "destroy"), "config")
    stack.kubectl("get", "configmap", "settings")
    # The cluster runs, and the settings agree with the state again.
    stack.ok("destroy", "--preview-only")

    cloud = stack.cloud
    network = cloud.networks.get_by_name("holes")
    balancer = cloud.load_balancers.get_by_name("holes-api")
    control_plane = cloud.servers.get_by_name("holes-cp-1")

    delete_firewall(stack, "worker")
    stack.set("adminCidrs[1]", "127.0.0.7")
    assert "`pulumi up --refresh`" in assert_refused(stack, "up")

    # The hcloud provider fails on these, so the destroy stops.
    wait_for_actions(balancer.detach_from_network(network), control_plane.power_off())
    ipv6 = control_plane.public_net.primary_ipv6
    wait_for_actions(ipv6.unassign())
    ipv6.delete()
    urns = {resource["urn"] for resource in stack.resources()}
    assert_refused(stack, "destroy")
    assert {resource["urn"] for resource in stack.resources()} == urns
    refresh_as_advised(stack, "firewall holes-worker", "of holes-api", "::1 of holes-cp-1")
    # The program's own provider cannot delete its objects in a dead cluster.
    run_advised(stack, assert_refused(stack, "destroy"), "state delete")

    # These need no refresh.
    wait_for_actions(cloud.servers.get_by_name("holes-worker-1").delete(), balancer.delete().action)
    cloud.placement_groups.get_by_name("holes-worker-1").delete()
    ipv4 = control_plane.public_net.primary_ipv4
    wait_for_actions(ipv4.unassign(), network.delete_subnet(network.subnets[-1]))
    (key,) = cloud.ssh_keys.get_all(label_selector="cluster=holes")
    (snapshot,) = cloud.images.get_all(label_selector="cluster=holes")
    for hetzner_object in (ipv4, key, snapshot, network):
        hetzner_object.delete()
    _assert_destroyed(stack)
    assert cloud.volumes.get_by_name(volume.name) is None


def _assert_destroyed(stack: Stack) -> None:
    assert stack.cloud_objects() != {}
    run = stack.ok("destroy", "--yes")

    assert stack.cloud_objects() == {}
    assert stack.resources() == []
    assert TRACEBACK not in run.text
    assert not WAIT_FOR_CLUSTER.search(run.text), run.text
