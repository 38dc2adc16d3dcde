"""Inspects the results of upgrades in the node events, the cluster and the state."""

import re
from collections.abc import Collection
from itertools import groupby
from typing import Any

from tests.lab.helpers import node_events
from tests.lab.helpers.stacks import NODE, Stack

_TOUCHES = ("apply", "cordon", "upgrade-begin", "reboot-begin", "shutdown-begin", "reset-begin")


def rebooted(stack: Stack, after: int) -> list[str]:
    """Names of the nodes that were asked to restart, in order."""
    return [event.node for event in node_events.of_stack(stack, "reboot-begin", after=after)]


def touched(stack: Stack, after: int) -> set[str]:
    """Names of the nodes to which anything was done."""
    return {event.node for event in node_events.of_stack(stack, *_TOUCHES, after=after)}


def running_versions(stack: Stack) -> dict[str, str]:
    """Talos version that each node has last reported."""
    versions = {}
    for name, node in stack.nodes().items():
        match = re.fullmatch(r"Talos \((.+)\)", node["status"]["nodeInfo"]["osImage"])
        assert match, node["status"]["nodeInfo"]
        versions[name] = match[1]
    return versions


def recorded_versions(stack: Stack) -> dict[str, str]:
    """Talos version of each node in the state."""
    return {node["node_name"]: node["talos_version"] for node in _nodes(stack)}


def unfinished(stack: Stack) -> list[str]:
    """Names of the nodes whose update is marked as pending in the state, sorted."""
    return sorted(node["node_name"] for node in _nodes(stack) if node["pending"])


def cordoned(stack: Stack) -> list[str]:
    """Names of the cordoned nodes, sorted."""
    return sorted(n for n, node in stack.nodes().items() if node["spec"].get("unschedulable"))


def diagnostics_of(text: str, kind: str, name: str) -> str:
    """
    The text under one Oxide resource in a command's `Diagnostics`, on one line. Empty if none.
    """
    _, _, messages = text.partition("Diagnostics:")
    match = re.search(
        rf"oxide:index:{kind} \({re.escape(name)}\):\n(.+?)(\n\n|\Z)", messages, re.DOTALL
    )
    return " ".join(match[1].split()) if match else ""


def assert_one_at_a_time(stack: Stack, names: Collection[str], after: int) -> None:
    """
    These nodes have restarted in this order, once each, and each was back before the next one was
    touched.
    """
    events = node_events.of_stack(stack, after=after)
    # After a failed run, the running version is installed first to keep its boot slot, so a node
    # can have two consecutive installs.
    installed = groupby(e.node for e in events if e.kind == "upgrade-begin")
    assert [name for name, _ in installed] == list(names)
    assert [e.node for e in events if e.kind == "reboot-begin"] == list(names)
    upgrading = ""
    for event in events:
        if event.kind == "upgrade-begin":
            assert upgrading in ("", event.node), (
                f"{event.node} was touched while {upgrading} was away"
            )
            upgrading = event.node
        elif event.kind == "reboot-end":
            assert event.node == upgrading
            upgrading = ""
    assert upgrading == ""


def _nodes(stack: Stack) -> list[dict[str, Any]]:
    return [r["outputs"] for r in stack.resources() if r["type"] == NODE]
