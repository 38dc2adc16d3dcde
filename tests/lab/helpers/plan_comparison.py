"""Compares `oxide plan` with what the update after it does to the nodes."""

import json

from tests.lab.helpers import node_events
from tests.lab.helpers.stacks import Stack

CREATED = "created"
DELETED = "drained and deleted"
REBOOTED = "drained and rebooted"
DRAINED = "drained"
UNCERTAIN = "possibly rebooted"
WAITING = "waiting"

_RESTARTS = ("reboot-begin", "shutdown-begin", "reset-begin", "power-off")


def plan_of(stack: Stack) -> dict:
    process = stack.oxide("plan", "--json")
    assert process.returncode == 0, process.stdout + process.stderr
    return json.loads(process.stdout)


def update_as_planned(stack: Stack) -> list[str]:
    """Plan, update and plan again. Return where a plan differs from what has happened."""
    plan = plan_of(stack)
    before = _servers(stack)
    start = node_events.last_order(stack.lab)
    stack.up()
    after = _servers(stack)
    events = node_events.of_stack(stack, after=start)

    created = {after[id_] for id_ in after.keys() - before.keys()}
    deleted = {before[id_] for id_ in before.keys() - after.keys()}
    # Not the servers that build images, nor the deleted ones, whose shutdown is part of that.
    nodes = {*after.values()} - deleted
    restarted = {event.node for event in events if event.kind in _RESTARTS} & nodes
    drained = {event.node for event in events if event.kind == "cordon"} & nodes

    def announced(*effects: str) -> set[str]:
        return {step["node"] for step in plan["nodes"] if step["effect"] in effects}

    second_plan = plan_of(stack)
    differences = {
        "created, but not announced": created - announced(CREATED),
        "announced as created, but not created": announced(CREATED) - created,
        "deleted, but not announced": deleted - announced(DELETED),
        "announced as deleted, but not deleted": announced(DELETED) - deleted,
        "restarted, but not announced": restarted - announced(REBOOTED, UNCERTAIN),
        "announced as rebooted, but not restarted": announced(REBOOTED) - restarted,
        "drained, but not announced": drained - announced(REBOOTED, DRAINED, UNCERTAIN),
        "announced as drained, but not drained": announced(REBOOTED, DRAINED) - drained,
        "still in the second plan": {
            f"{step['node']} ({step['change']})"
            for step in second_plan["nodes"]
            if step["effect"] != WAITING
        },
        "the second plan has changes": second_plan["has_changes"]
        and (second_plan["others"] or ["only in the state"]),
    }
    return [f"{text}: {', '.join(sorted(names))}" for text, names in differences.items() if names]


def _servers(stack: Stack) -> dict[int, str]:
    servers = stack.cloud.servers.get_all(label_selector=f"cluster={stack.name}")
    return {server.id: server.name for server in servers}
