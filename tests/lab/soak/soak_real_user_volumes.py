"""The user volumes of docs/storage.md on one real Talos node. The tests build on each other."""

import json
from typing import Any

import pytest

from lab.instance import Lab
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.real_nodes import make_real_stack, needs_real_nodes, real_lab
from tests.lab.helpers.stacks import Stack
from tests.support.recipes import blocks, config_of

__all__ = ["real_lab"]

pytestmark = needs_real_nodes

NODE = "real-cp-1"
ADDRESS = "10.0.0.11"


def _document(recipe: str) -> dict[str, Any]:
    (block,) = (block.values[0] for block in blocks("yaml") if block.id == recipe)
    (document,) = config_of(block)["prod:talos"]["patches"]["workers"]
    return dict(document)


@pytest.fixture(scope="module")
def stack(real_lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    patch = {"talos.patches.all[0]": _document("A directory")}
    stack = make_real_stack(real_lab, tmp_path_factory.mktemp("project"), workers="0", **patch)
    stack.kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=privileged")
    return stack


def _run(stack: Stack, name: str, script: str) -> str:
    """Run a script in a pod that has the volume at /data, and return its output."""
    container = {
        "name": name,
        "image": "lab/busybox:1",
        "command": ["/bin/sh", "-c", f"{{ {script}; }} > /dev/termination-log"],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    spec = {
        "restartPolicy": "Never",
        # After a boot, Cilium takes a minute or more to provide the pod network.
        "hostNetwork": True,
        "tolerations": [{"operator": "Exists"}],
        "containers": [container],
        "volumes": [{"name": "data", "hostPath": {"path": "/var/mnt/data", "type": "Directory"}}],
    }
    stack.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
    stack.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", f"pod/{name}", "--timeout=3m")
    path = "{.status.containerStatuses[0].state.terminated.message}"
    return stack.kubectl("get", f"pod/{name}", "-o", f"jsonpath={path}")


def _boot_id(stack: Stack) -> str:
    return str(stack.nodes()[NODE]["status"]["nodeInfo"]["bootID"])


def _volume_problems(stack: Stack) -> list[str]:
    findings = json.loads(stack.diagnose("--json").stdout)
    assert [finding for finding in findings if finding["severity"] == "unknown"] == []
    return [finding["problem"] for finding in findings if "user volume" in finding["problem"]]


def test_a_ready_volume_is_not_reported(stack: Stack) -> None:
    assert "phase: ready" in stack.talosctl(
        "-n", ADDRESS, "get", "volumestatus", "u-data", "-oyaml"
    )
    assert _volume_problems(stack) == []


def test_the_data_of_a_user_volume_survives_a_reboot(stack: Stack) -> None:
    _run(stack, "writer", "echo before the reboot > /data/note")
    before = _boot_id(stack)
    stack.talosctl("-n", ADDRESS, "reboot", "--wait=false")
    eventually("another boot", lambda: _boot_id(stack) != before, 300)

    assert _run(stack, "reader", "cat /data/note") == "before the reboot\n"


def test_a_volume_without_its_disk_is_reported_while_the_node_is_ready(stack: Stack) -> None:
    stack.set("talos.patches.all[1]", _document("A Hetzner volume for each worker") | {"name": "b"})
    stack.up()
    (problem,) = eventually("a finding", lambda: _volume_problems(stack))

    print(problem)
    assert problem.startswith("the user volume b is not ready: ")
    assert stack.ready_nodes() == [NODE]
