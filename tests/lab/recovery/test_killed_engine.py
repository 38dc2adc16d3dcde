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
from tests.lab.helpers.interrupted_runs import UP, killed
from tests.lab.helpers.killed_engines import Point, assert_whole, grow_and_shrink
from tests.lab.helpers.stacks import Stack
from tests.support.soak import SOAK, only_in_soak

NAT = "10.0.2.2"


@pytest.fixture(scope="module")
def parts(new_stack: Callable[..., Stack]) -> Stack:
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


PARTS = {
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


def test_parts_that_killed_runs_have_made_are_adopted(parts: Stack) -> None:
    _delay_actions(parts)
    command = UP
    said = ""
    for made in PARTS.values():
        said += killed(parts, command, made)
        command = [sys.executable, "-m", "oxide_components.commands", "recover", "--yes"]
    api.clear_faults(parts.lab)
    run = parts.recover()
    assert run.code == 0, run.text

    said += run.text
    for name in PARTS:
        assert f"{name} exists as" in said, f"{name} was not pending:\n{said}"
    assert_whole(parts, control_planes=1, workers=1)
    balancer = _balancer(parts)
    assert balancer is not None
    assert balancer.public_net is not None
    assert not balancer.public_net.enabled
    assert len(balancer.services or []) == len(balancer.targets or []) == 1


@only_in_soak
def test_growing_and_shrinking_that_were_killed_are_finished(parts: Stack) -> None:
    grow_and_shrink(parts, Point(moment=9, delay=0.2), Point(moment=2, delay=0.6))


def test_a_replacement_that_was_killed_is_finished(parts: Stack) -> None:
    name = "parts-worker-1"
    before = parts.cloud.servers.get_by_name(name)
    assert before is not None

    def made(stack: Stack) -> bool:
        now = stack.cloud.servers.get_by_name(name)
        return now is not None and now.id != before.id

    _delay_actions(parts)
    killed(parts, [*UP, "--replace", parts.server_urn(name)], made)
    api.clear_faults(parts.lab)
    run = parts.recover()
    assert run.code == 0, run.text

    assert "worker-1 exists as" in run.text
    assert parts.up().changes == {}
    assert parts.agreed() == ["parts-cp-1", name]
    parts.destroy()
    assert parts.cloud_objects() == {}
