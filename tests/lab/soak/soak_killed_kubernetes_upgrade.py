"""A plain `pulumi up` reverts a Kubernetes upgrade whose engine was killed."""

import json
import signal
from collections.abc import Callable

from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION
from oxide_components.common.process.progress import comes_true
from tests.lab.helpers import node_events
from tests.lab.helpers.stacks import Stack

OLD = "1.35.4"


def _versions(stack: Stack) -> set[str]:
    pods = json.loads(stack.kubectl("get", "pods", "-A", "-l", "tier=control-plane", "-o", "json"))
    images = [pod["spec"]["containers"][0]["image"] for pod in pods["items"]]
    return {image.rpartition(":v")[2] for image in images}


def test_a_revert_leaves_no_upgraded_component(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("mixed", controlPlanes="1", workers="0", kubernetesVersion=OLD)
    stack.up()
    stack.set("kubernetesVersion", DEFAULT_KUBERNETES_VERSION)
    start = node_events.last_order(stack.lab)

    def is_second_component_restarted() -> bool:
        events = node_events.of_stack(stack, "static-pod", after=start)
        return sum("restarts" in event.detail for event in events) >= 2

    with (stack.project / "killed.log").open("w") as output:
        process = stack.start("up", "--yes", "--skip-preview", output=output)
        assert comes_true(is_second_component_restarted, 400, interval=0.05)
        process.kill()
    assert process.wait(timeout=60) == -signal.SIGKILL
    assert stack.own_helpers_left(30, killed=True) == []
    assert _versions(stack) == {OLD, DEFAULT_KUBERNETES_VERSION}

    stack.ok("cancel", "--yes")
    stack.set("kubernetesVersion", OLD)
    assert f"Kubernetes {OLD} (no reboot)" in stack.up().text

    assert _versions(stack) == {OLD}
    assert stack.planned() == {}
