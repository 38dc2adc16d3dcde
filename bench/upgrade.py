"""Compares a Talos upgrade's duration with the last release and with the nodes' total downtime."""

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

from lab.instance import Lab
from tests.lab.helpers import node_events
from tests.lab.helpers.released_state import use_release
from tests.lab.helpers.stacks import Stack, make_stack
from tests.support.released import LAST

from .slow_lab import describe_delays, slow_lab

_CONTROL_PLANES = 3
_WORKERS = 2

_FIRST = "v1.13.13"

_STEPS = ("v1.13.12", _FIRST, "v1.13.12")


def measure(directory: Path) -> str:
    """
    Upgrade a cluster of the checkout and one of the last release concurrently, under the same load.
    """
    with slow_lab(directory) as lab, ThreadPoolExecutor() as threads:
        checkout = _stack(lab, directory, "now")
        release = _stack(lab, directory, "released")
        use_release(release.project)
        list(threads.map(Stack.up, (checkout, release)))
        rounds = [list(threads.map(_upgrade, (checkout, release), (step, step))) for step in _STEPS]
        list(threads.map(Stack.destroy, (checkout, release)))
    lines = [f"{_CONTROL_PLANES} + {_WORKERS} nodes, {describe_delays()}"]
    for name, runs in zip(("checkout", LAST), zip(*rounds, strict=True), strict=True):
        walls = ", ".join(f"{wall:.0f}" for wall, _ in runs)
        added = median(wall - downtime for wall, downtime in runs)
        lines.append(f"  {name}: {walls} s; median {added:.0f} s with all nodes in service")
    return "\n".join(lines)


def _stack(lab: Lab, directory: Path, name: str) -> Stack:
    (directory / name).mkdir()
    numbers = {"controlPlanes": _CONTROL_PLANES, "workers": _WORKERS}
    stack = make_stack(lab, directory / name, name, talosVersion=_FIRST, **numbers)
    # The lab has no snapshot of this Talos version.
    stack.unset("talos.image")
    return stack


def _upgrade(stack: Stack, version: str) -> tuple[float, float]:
    """
    Return the seconds of the whole run, and the seconds in which a node was down.

    The downtime is a lower bound for any upgrade that checks each node before the next.
    """
    stack.set("talosVersion", version)
    before = node_events.last_order(stack.lab)
    begin = time.monotonic()
    stack.up()
    wall = time.monotonic() - begin
    downtimes = _downtimes(stack, before)
    if len(downtimes) != _CONTROL_PLANES + _WORKERS:
        raise RuntimeError(f"not every node was upgraded: {sorted(downtimes)}")
    return wall, sum(downtimes.values())


def _downtimes(stack: Stack, after: int) -> dict[str, float]:
    """
    Return the seconds from the start of each node's upgrade until it was healthy on the new
    version.
    """
    begins: dict[str, float] = {}
    booted: set[str] = set()
    downtimes: dict[str, float] = {}
    for event in node_events.of_stack(stack, after=after):
        moment = event.time.timestamp()
        if event.kind == "upgrade-begin":
            begins[event.node] = moment
        elif event.kind == "boot-end" and event.node in begins:
            booted.add(event.node)
            downtimes[event.node] = moment - begins[event.node]
        elif event.kind == "uncordon":
            booted.discard(event.node)
        elif event.node in booted and (
            event.kind == "static-pod" or (event.kind == "node" and "True" in event.detail)
        ):
            downtimes[event.node] = moment - begins[event.node]
    return downtimes
