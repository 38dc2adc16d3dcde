"""The messages about a rollout that has failed or is incomplete."""

from collections.abc import Collection, Sequence
from typing import Final

from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.pod_status import (
    inspection_command,
)
from oxide_components.errors import listed

from .rollout_status import AGENTS, Obstacle

_MOST_SHOWN: Final = 3

# A kubelet that requests a signed serving certificate gets none until Cilium works.
_WITHOUT_KUBECTL: Final = (
    " If kubectl cannot read the log, find the container with `talosctl -n NODE containers "
    "--namespace cri`, and run `talosctl -n NODE logs --namespace cri ID`."
)


def summary(remaining: Sequence[Obstacle]) -> str:
    texts = [obstacle.text for obstacle in remaining[:_MOST_SHOWN]]
    if len(remaining) > _MOST_SHOWN:
        texts.append(f"{len(remaining) - _MOST_SHOWN} more")
    return "; ".join(texts)


def failure_advice(awaited: Sequence[Obstacle], desired_nodes: Collection[str]) -> str:
    if lost := _down_nodes(awaited):
        return _lost_nodes_advice(lost, desired_nodes)
    command = "oxide diagnose"
    otherwise = ""
    if awaited:
        first = awaited[0]
        describe = f"kubectl -n {first.workload.namespace} describe {first.workload}".lower()
        command = inspection_command(first.pod) if first.pod else describe
        if first.pod and str(first.workload) == AGENTS:
            otherwise = _WITHOUT_KUBECTL
    return (
        f"For details, run `{command}`.{otherwise} Fix the cause, or revert your change to the "
        "settings. Then run `pulumi up`"
    )


def incomplete_warning(remaining: Sequence[Obstacle]) -> str:
    sentences = [f"not all pods have the change yet: {summary(remaining)}"]
    agents = [obstacle for obstacle in remaining if str(obstacle.workload) == AGENTS]
    if down := _down_nodes(agents):
        names = listed([node.name for node in down])
        sentences.append(f"If an earlier Cilium setting has cut off {names}, run {_reset(down)}")
    if stuck_pod := next((obstacle.pod for obstacle in agents if obstacle.is_held_up), None):
        sentences.append(
            "Kubernetes replaces the other agents once the nodes are back. To replace one now, run "
            f"`kubectl -n {stuck_pod.namespace} delete pod {stuck_pod.name}`"
        )
    return ". ".join(sentences)


def _lost_nodes_advice(lost: Sequence[KubeNode], desired_nodes: Collection[str]) -> str:
    steps = []
    if names := [node.name for node in lost if node.name in desired_nodes]:
        steps.append(f"add {', '.join(names)} to rollout.skipNodes")
    # rollout.skipNodes accepts neither autoscaled nodes nor those of other stacks.
    if names := [node.name for node in lost if node.name not in desired_nodes]:
        steps.append(f"run `kubectl delete node {' '.join(names)}`")
    return (
        f"Revert your change to the settings, run `pulumi up`, and then run {_reset(lost)}. "
        f"To continue after an unrelated outage, {' and '.join(steps)} instead"
    )


def _down_nodes(remaining: Sequence[Obstacle]) -> list[KubeNode]:
    nodes = {entry.down_node.name: entry.down_node for entry in remaining if entry.down_node}
    return [nodes[name] for name in sorted(nodes)]


def _reset(nodes: Sequence[KubeNode]) -> str:
    commands = (f"hcloud server reset {node.server}" for node in nodes)
    return f"`{' && '.join(commands)}`"
