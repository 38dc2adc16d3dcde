"""
`recover` finishes a killed upgrade, and no node reboots twice or stays out of service.

Each upgrade crosses an etcd minor version, up or down.

The engine is killed at every point of every node.
"""

import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from itertools import groupby, pairwise

import pytest

from lab.api import plan_fault
from tests.lab.helpers import node_events
from tests.lab.helpers.stacks import PREVIOUS_TALOS, TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import (
    cordoned,
    recorded_versions,
    running_versions,
    unfinished,
)

VERSIONS = (PREVIOUS_TALOS, "v1.13.13")
POOLS = {
    pool: [f"cut-{pool}-{index + 1}" for index in range(size)]
    for pool, size in {"cp": 3, "worker": 2}.items()
}
MOMENTS = {"installs": "upgrade-begin", "has gone down": "power-off", "is back": "reboot-end"}
"""Maps the node's activity at the kill to the event that signals it."""

GONE_WITHIN = 30.0
"""
Seconds within which Oxide's helpers notice that the engine died. They poll every second on an idle
machine.
"""

BOOT_DELAY = 15.0
"""Extra boot time in seconds, so that the node is still down when `recover` runs."""


@dataclass(frozen=True, kw_only=True)
class Point:
    """The point at which the engine is killed."""

    pool: str
    """Pool that is upgraded."""
    node: str
    """Node under upgrade."""
    moment: str
    """Key of MOMENTS."""

    def __str__(self) -> str:
        return f"{self.node} {self.moment}".replace(" ", "-")


KILL_POINTS = [
    Point(pool=pool, node=node, moment=moment)
    for pool, nodes in POOLS.items()
    for node in nodes
    for moment in MOMENTS
]


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """Some control planes and workers."""
    control_planes, workers = (str(len(nodes)) for nodes in POOLS.values())
    stack = new_stack(
        "cut",
        talosVersion=PREVIOUS_TALOS,
        controlPlanes=control_planes,
        workers=workers,
        rollout__nodeTimeout="300",
    )
    # Talos 1.13 cannot read these defaults.
    stack.set_all({"talos.workloadIsolation": False, "talos.filesystemTrim": False})
    stack.up()
    return stack


@pytest.mark.parametrize("point", KILL_POINTS, ids=str)
def test_recover_finishes_the_upgrade_that_a_killed_engine_began(
    stack: Stack, point: Point
) -> None:
    nodes = POOLS[point.pool]
    before = recorded_versions(stack)
    (old,) = {before[node] for node in nodes}
    (new,) = set(VERSIONS) - {old}
    stack.set("talosVersion", new)
    # The other pool keeps its version, which saves time.
    stack.set("rollout.canary[0]", point.pool)
    plan_fault(
        stack.lab, {"kind": "slow_boot", "server": point.node, "seconds": BOOT_DELAY, "count": 1}
    )
    start = node_events.last_order(stack.lab)
    _kill_when(stack, point, start)
    run = stack.recover()

    assert run.code == 0, run.text
    assert TRACEBACK not in run.text
    assert stack.helpers_left(within=GONE_WITHIN) == []
    begun = [e.node for e in node_events.of_stack(stack, "upgrade-begin", after=start)]
    # Before an unbooted version is installed again, the running version is reinstalled to regain
    # its boot slot.
    assert begun.count(point.node) in ((3,) if point.moment == "installs" else (1, 2))
    assert [node for node, _ in groupby(begun)] == nodes
    events = node_events.of_stack(stack, after=start)
    spans = node_events.spans(events, "reboot")
    assert [node for node, _, end in spans if end] == nodes
    for (_, _, end), (node, begin, _) in pairwise(spans):
        assert end is not None
        assert end < begin, f"{node} went down before the one ahead was back"
    assert cordoned(stack) == []
    assert unfinished(stack) == []
    assert (
        recorded_versions(stack)
        == running_versions(stack)
        == {**before, **dict.fromkeys(nodes, new)}
    )
    assert stack.consistent_nodes() == sorted(before)
    assert stack.up().changes == {}


def test_a_failed_boot_after_a_killed_upgrade_rolls_back_to_the_old_talos(stack: Stack) -> None:
    point = KILL_POINTS[0]
    before = recorded_versions(stack)
    old = before[point.node]
    (new,) = set(VERSIONS) - {old}
    stack.set("talosVersion", new)
    stack.set("rollout.canary[0]", point.pool)
    plan_fault(stack.lab, {"kind": "upgrade_falls_back", "server": point.node, "count": 1})
    _kill_when(stack, point, node_events.last_order(stack.lab))
    run = stack.recover()

    assert run.code != 0
    assert f"{point.node} did not boot Talos {new} and has rolled back to {old}" in run.text
    assert running_versions(stack)[point.node] == old
    assert cordoned(stack) == []
    stack.up()
    assert running_versions(stack)[point.node] == new


def _kill_when(stack: Stack, point: Point, start: int) -> None:
    """Run `up` and kill it when the node reaches the point. The node's installer keeps running."""
    plan_fault(stack.lab, {"kind": "slow_install", "server": point.node, "seconds": 5, "count": 1})
    output = stack.project / "killed.log"
    with output.open("w") as stream:
        process = stack.start("up", "--yes", "--skip-preview", output=stream)
        deadline = time.monotonic() + 300
        while point.node not in {
            e.node for e in node_events.of_stack(stack, MOMENTS[point.moment], after=start)
        }:
            assert process.poll() is None, output.read_text()
            assert time.monotonic() < deadline, output.read_text()
            time.sleep(0.02)
        process.kill()
        code = process.wait(timeout=60)
    stack.log += (text := output.read_text())
    assert code == -signal.SIGKILL, text
    assert TRACEBACK not in text
    assert stack.own_helpers_left(GONE_WITHIN, killed=True) == []
