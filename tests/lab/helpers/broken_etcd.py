"""A typo stops the etcd of the only control plane, and is reverted. For emulated and real nodes."""

from tests.lab.helpers.stacks import TRACEBACK, Stack

_PATCHES = "talos.patches.controlPlanes"


def break_and_revert(stack: Stack, *, node_timeout: int) -> None:
    """Break etcd with a patch, then revert it. `node_timeout` applies to the runs that fail."""
    nodes = stack.consistent_nodes()
    stack.kubectl("create", "configmap", "survivor")
    stack.set("rollout.nodeTimeout", node_timeout)
    stack.set(_PATCHES, [{"cluster": {"etcd": {"extraArgs": {"no-such-flag": "1"}}}}])
    failed = stack.run("up", "--yes", "--skip-preview")
    assert failed.code != 0
    assert "etcd" in failed.text
    recorded = {resource["urn"] for resource in stack.resources()}

    refresh = stack.run("refresh", "--yes", "--skip-preview")
    assert "`bin/oxide recover`" in refresh.text
    recovery = stack.recover()
    assert recovery.code != 0
    assert "Correct the setting" in recovery.text
    assert TRACEBACK not in failed.text + refresh.text + recovery.text
    assert {resource["urn"] for resource in stack.resources()} == recorded

    stack.unset(_PATCHES)
    stack.unset("rollout.nodeTimeout")
    stack.ok("up", "--yes")

    assert stack.consistent_nodes() == stack.ready_nodes() == nodes
    assert not any(node["spec"].get("unschedulable") for node in stack.nodes().values())
    assert "survivor" in stack.kubectl("get", "configmaps", "-o", "name")
    assert stack.planned() == {}
