"""A rollback erases no node that hangs. It prints a command that does."""

import re
from collections.abc import Callable

from lab.api import plan_fault
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from tests.lab.helpers import node_events
from tests.lab.helpers.stacks import TRACEBACK, Stack, run_shell
from tests.lab.helpers.upgrade_results import cordoned, running_versions

OLD = "v1.15.0"
HANGING = ["hung-cp-1", "hung-worker-1"]


def test_a_rollback_leaves_hung_nodes_alone_and_prints_a_working_replace_command(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack("hung", controlPlanes="3", workers="1")
    stack.up()
    stack.kubectl("create", "configmap", "kept")
    stack.set_all({"talosVersion": OLD, "rollout.nodeTimeout": 15})
    for name in reversed(HANGING):
        plan_fault(stack.lab, {"kind": "reboot_never_returns", "server": name, "count": 1})
        stack.set("rollout.canary[0]", name)
        assert f"{name} to boot after 15 s" in stack.run("up", "--yes", "--skip-preview").text

    stack.set_all({"talosVersion": DEFAULT_TALOS_VERSION, "rollout.nodeTimeout": 60})
    stack.unset("rollout.canary")
    before = node_events.last_order(stack.lab)
    rollback = stack.run("up", "--yes")

    assert rollback.code != 0
    assert TRACEBACK not in rollback.text
    assert not {event.node for event in node_events.of_stack(stack, after=before)} & set(HANGING)
    command = re.findall(r"`((?:bin/)?oxide replace [^`]+)`", rollback.text)[-1]
    assert command.endswith(f"oxide replace {' '.join(HANGING)}")

    process = run_shell(stack.lab, stack.project, command, answer="yes\n")

    assert process.returncode == 0, process.stdout
    assert "machine config of the last `pulumi up`" in process.stdout
    stack.up()
    assert (
        stack.consistent_nodes()
        == stack.ready_nodes()
        == sorted([*HANGING, "hung-cp-2", "hung-cp-3"])
    )
    assert set(running_versions(stack).values()) == {DEFAULT_TALOS_VERSION}
    assert cordoned(stack) == []
    assert "kept" in stack.kubectl("get", "configmaps", "-o", "name")
    assert stack.planned() == {}
    print(rollback.text, process.stdout)
