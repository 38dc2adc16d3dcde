"""
`recover` after the engine was killed at chosen points. The tests build on each other.

It is killed while it creates subresources such as routes and load balancer targets, and while a
server is replaced.

`make soak` kills it at every kind of subresource, while the cluster scales up and down, and at
random points in soak_killed_engine.py.
"""

import sys
from collections.abc import Callable

import pytest
from hcloud.load_balancers import BoundLoadBalancer

from lab import api
from tests.lab.helpers.interrupted_runs import UP, kill_when
from tests.lab.helpers.killed_engines import Point, assert_consistent, grow_and_shrink
from tests.lab.helpers.stacks import Stack
from tests.support.soak import SOAK, only_in_soak

NAT = "10.0.2.2"


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """An undeployed stack with all those subresources."""
    return new_stack(
        "parts",
        controlPlanes="1",
        workers="1",
        api__loadBalancer="private",
        network__natGateway=NAT,
        network__rdns="{name}.example.com",
    )


def _balancer(stack: Stack) -> BoundLoadBalancer | None:
    return stack.cloud.load_balancers.get_by_name(f"{stack.name}-api")


def _routed(stack: Stack) -> bool:
    network = stack.cloud.networks.get_by_name(stack.name)
    return bool(network and network.routes)


def _attached(stack: Stack) -> bool:
    balancer = _balancer(stack)
    return bool(balancer and balancer.private_net)


def _serving(stack: Stack) -> bool:
    balancer = _balancer(stack)
    return bool(balancer and balancer.services)


def _targeted(stack: Stack) -> bool:
    balancer = _balancer(stack)
    return bool(balancer and balancer.targets)


SUBRESOURCES = {
    "cluster-network-nat": _routed,
    **({"cluster-api-network": _attached, "cluster-api-service": _serving} if SOAK else {}),
    "cluster-cp-1-target": _targeted,
}
"""Each resource's name and a check that it exists, in creation order."""


def _delay_actions(stack: Stack) -> None:
    """Delay action polls, so that objects exist before the provider reports them to the engine."""
    api.plan_fault(
        stack.lab,
        {"kind": "delay", "method": "GET", "path": "/actions", "seconds": 0.5, "count": 0},
    )


def test_recover_imports_the_subresources_of_killed_runs(stack: Stack) -> None:
    _delay_actions(stack)
    command = UP
    output = ""
    for exists in SUBRESOURCES.values():
        output += kill_when(stack, command, exists)
        command = [sys.executable, "-m", "oxide_components.commands", "recover", "--yes"]
    api.clear_faults(stack.lab)
    run = stack.recover()
    assert run.code == 0, run.text

    output += run.text
    for name in SUBRESOURCES:
        assert f"{name} exists as" in output, f"{name} was not pending:\n{output}"
    assert_consistent(stack, control_planes=1, workers=1)
    balancer = _balancer(stack)
    assert balancer is not None
    assert balancer.public_net is not None
    assert not balancer.public_net.enabled
    assert len(balancer.services or []) == len(balancer.targets or []) == 1


@only_in_soak
def test_recover_finishes_a_killed_scale_up_and_scale_down(stack: Stack) -> None:
    grow_and_shrink(stack, Point(moment=9, delay=0.2), Point(moment=2, delay=0.6))


@only_in_soak
def test_a_replacement_that_was_killed_is_finished(stack: Stack) -> None:
    name = "parts-worker-1"
    before = stack.cloud.servers.get_by_name(name)
    assert before is not None

    def is_replaced(stack: Stack) -> bool:
        now = stack.cloud.servers.get_by_name(name)
        return now is not None and now.id != before.id

    _delay_actions(stack)
    kill_when(stack, [*UP, "--replace", stack.server_urn(name)], is_replaced)
    api.clear_faults(stack.lab)
    run = stack.recover()
    assert run.code == 0, run.text

    assert "worker-1 exists as" in run.text
    assert stack.up().changes == {}
    assert stack.consistent_nodes() == ["parts-cp-1", name]
    stack.destroy()
    assert stack.cloud_objects() == {}
