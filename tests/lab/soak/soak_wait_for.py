"""`rollout.waitFor` with a custom resource on a real API server, also for a separate pool."""

import json
from collections.abc import Callable

from tests.lab.helpers.stacks import TRACEBACK, Stack

POOL = """
from oxide_components import WorkerPool
WorkerPool("beside", {"join": cluster.join, "count": pulumi.Config("test").require_int("count")})
"""
ANYTHING = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "volumes.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "volumes", "kind": "Volume"},
        "versions": [
            {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": ANYTHING}}
        ],
    },
}
CONDITION = {
    "resource": "volume.example.com",
    "selector": "app in (db)",
    "jsonPath": '{.status.conditions[?(@.type=="Synced")].status}',
    "value": True,
    "stableFor": 1,
    "timeout": 3,
}


def _set_status(stack: Stack, status: str) -> None:
    stack.apply(
        {
            "apiVersion": "example.com/v1",
            "kind": "Volume",
            "metadata": {"name": "orders", "namespace": "default", "labels": {"app": "db"}},
            "status": {"conditions": [{"type": "Synced", "status": status}]},
        }
    )


def _assert_drain_is_blocked(stack: Stack, node: str) -> None:
    run = stack.run("up", "--yes")
    assert run.code != 0
    assert "Drains will wait for rollout.waitFor[0]" in run.text
    assert f"{node} is not drained: rollout.waitFor[0] is not met after 3 s" in run.text
    assert "default/orders has False" in run.text
    assert TRACEBACK not in run.text
    assert not any(
        node_object["spec"].get("unschedulable") for node_object in stack.nodes().values()
    )


def test_drains_wait_for_a_custom_resource(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("waits", controlPlanes="1", workers="1")
    program = stack.project / "__main__.py"
    program.write_text(program.read_text() + POOL)
    stack.ok("config", "set", "test:count", "1")
    stack.ok("config", "set", "rollout", json.dumps({"waitFor": [CONDITION]}))
    stack.up()
    stack.apply(DEFINITION)
    stack.kubectl("wait", "--for=condition=Established", "crd/volumes.example.com")
    _set_status(stack, "False")

    stack.ok("config", "set", "test:count", "0")
    _assert_drain_is_blocked(stack, "waits-beside-1")
    _set_status(stack, "True")
    stack.up()

    _set_status(stack, "False")
    stack.set("talos.patches.workers[0]", 'machine: {udev: {rules: ["SUBSYSTEM==\\"net\\""]}}')
    _assert_drain_is_blocked(stack, "waits-worker-1")
    _set_status(stack, "True")
    stack.up()
    assert stack.ready_nodes() == ["waits-cp-1", "waits-worker-1"]
    stack.destroy()
