"""Kills the engine at a chosen point of `pulumi up`, runs `recover`, and checks the cluster."""

import json
import os
import signal
import time
from dataclasses import dataclass

from tests.lab.helpers.availability import run_application
from tests.lab.helpers.interrupted_runs import counts_as_progress, interrupt
from tests.lab.helpers.stacks import TRACEBACK, Stack

GONE_WITHIN = 10.0
"""
Seconds within which Oxide's helper processes notice that the engine died. They poll every second.
"""


@dataclass(frozen=True, kw_only=True)
class Point:
    """The point at which an engine is killed."""

    moment: float | str
    """A step count, a resource type whose step has started, or a fraction (0 to 1) of all steps."""
    delay: float
    """Seconds after that."""


def _progress_of(stack: Stack, removed: int) -> int:
    """
    Total progress of a run: two for each step (start, end) and each removed node (wiped, removed).
    """
    steps = sum(number for step, number in stack.planned().items() if counts_as_progress(*step))
    return 2 * steps + 2 * removed


def kill_and_recover(stack: Stack, point: Point, removed: int = 0) -> str:
    """Kill an `up` at this point, recover, and return a summary."""
    moment = point.moment
    last = 1000
    if isinstance(moment, float):
        # Exclude the last steps, after which the run has already finished.
        last = _progress_of(stack, removed) - 2
        moment = 1 + int(moment * last)
    where = f"{moment} + {point.delay:.2f} s"
    code = interrupt(stack, lambda pid: os.kill(pid, signal.SIGKILL), moment, point.delay, last)
    assert code == -signal.SIGKILL, f"the run had ended before it was killed at {where}"
    assert stack.own_helpers_left(GONE_WITHIN, killed=True) == []
    started = time.monotonic()
    run = stack.recover()
    seconds = time.monotonic() - started

    assert run.code == 0, f"{where}:\n{run.text}"
    assert TRACEBACK not in run.text, where
    assert "is not in the stack's state" not in run.text, where
    assert stack.helpers_left(within=2) == [], where
    outcomes = {
        outcome: run.text.count(f": {outcome}")
        for outcome in ("imported", "removed from the state")
    }
    return f"{where}: recovered in {seconds:.0f} s, {outcomes}"


def grow_and_shrink(stack: Stack, grow: Point, shrink: Point) -> None:
    """
    Scale from 1 control plane and 1 worker to 3 and 2, and back. Each run is killed and recovered.
    """
    original = server_ids(stack)
    stack.kubectl("create", "configmap", "kept")
    run_application(stack, replicas=3, budget=2)
    stack.set("controlPlanes", "3")
    stack.set("workers", "2")
    print(f"grow   {kill_and_recover(stack, grow)}")
    grown = assert_consistent(stack, control_planes=3, workers=2)
    assert {name: grown[name] for name in original} == original
    stack.kubectl("rollout", "restart", "deployment/web")
    stack.kubectl("rollout", "status", "deployment/web", "--timeout=9m")

    stack.set("controlPlanes", "1")
    stack.set("workers", "1")
    print(f"shrink {kill_and_recover(stack, shrink, removed=3)}")
    assert assert_consistent(stack, control_planes=1, workers=1) == original
    assert "kept" in stack.kubectl("get", "configmaps", "-o", "name")


def assert_consistent(stack: Stack, control_planes: int, workers: int) -> dict[str, int]:
    """Check that the cluster is consistent and that `up` changes nothing. Return the server IDs."""
    assert stack.consistent_nodes() == [
        *(f"{stack.name}-cp-{index}" for index in range(1, control_planes + 1)),
        *(f"{stack.name}-worker-{index}" for index in range(1, workers + 1)),
    ]
    objects = stack.cloud_objects()
    assert len(objects["primary IPs"]) == control_planes
    assert objects["networks"] == [stack.name]
    assert len(objects["firewalls"]) == len(objects["placement groups"]) == 2
    assert not json.loads(stack.state())["deployment"].get("pending_operations")
    assert stack.up().changes == {}
    return server_ids(stack)


def server_ids(stack: Stack) -> dict[str, int]:
    """Ids of the cluster's servers by their names."""
    servers = stack.cloud.servers.get_all(label_selector=f"cluster={stack.name}")
    return {server.name: server.id for server in servers}
