"""With its only etcd and its Kubernetes API down, a cluster returns with the last good settings."""

from collections.abc import Callable

from lab import api
from tests.lab.helpers.broken_etcd import break_and_revert
from tests.lab.helpers.stacks import Stack


def test_a_typo_that_stops_the_only_etcd_is_reverted(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("typo", controlPlanes="1", workers="0")
    stack.up()

    break_and_revert(stack, node_timeout=10)


def test_a_type_on_which_the_only_control_plane_does_not_boot_is_reverted(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack("retyped", controlPlanes="1", workers="0", controlPlaneServerType="cx33")
    stack.up()
    node = "retyped-cp-1"
    api.plan_fault(stack.lab, {"kind": "reboot_never_returns", "server": node, "count": 1})
    stack.set_all({"controlPlaneServerType": "cx43", "rollout.nodeTimeout": 10})
    assert stack.run("up", "--yes", "--skip-preview").code != 0

    stack.set("controlPlaneServerType", "cx33")
    stack.unset("rollout.nodeTimeout")

    assert f"{node} is down and is updated first" in stack.up().text
    assert stack.consistent_nodes() == stack.ready_nodes() == [node]
    assert stack.planned() == {}
