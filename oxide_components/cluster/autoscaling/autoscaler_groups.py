"""Enable and disable node groups by editing the cluster autoscaler's `--nodes` flags."""

from collections.abc import Mapping, Sequence
from typing import Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.autoscaler import GROUP_OPTION, NAMESPACE, Autoscaler
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.cluster.nodes.polling import wait_for
from oxide_components.common.facts.naming import CLUSTER_AUTOSCALER

_STOP_TIMEOUT: Final = 120.0
"""Seconds to wait for the autoscaler's pod to terminate."""

NODE_LIMIT: Final = "--max-nodes-total="


def command(api: KubernetesApi) -> list[str]:
    """Return the autoscaler's container command, or an empty list if it is not installed."""
    autoscaler = api.get(Autoscaler, CLUSTER_AUTOSCALER, NAMESPACE)
    return autoscaler.command if autoscaler else []


def is_cluster_full(api: KubernetesApi) -> bool:
    """Return whether the cluster has as many nodes as the autoscaler allows."""
    for argument in command(api):
        if argument.startswith(NODE_LIMIT):
            return len(api.list_nodes()) >= int(argument.removeprefix(NODE_LIMIT))
    return False


def dismiss(
    api: KubernetesApi, before: Sequence[str], groups: Sequence[str], urn: str | None
) -> None:
    """Remove node groups from the current command (`before`), and wait for the old pod to end."""
    if not _serves(before, *groups):
        return
    others = [argument for argument in before if not _serves([argument], *groups)]
    if any(argument.startswith(GROUP_OPTION) for argument in others):
        start(api, others)
    else:
        start(api, before, replicas=0)

    def reason() -> str | None:
        running = [pod for pod in _pods(api) if not pod.is_finished]
        old = [pod for pod in running if _serves(pod.containers[0].command, *groups)]
        # The pod of a node that is down stays Terminating.
        down = {node.name for node in api.list_nodes() if not node.is_ready} if old else set()
        is_there = any(pod.node_name not in down for pod in old)
        return "its pod is still there" if is_there else None

    wait_for("the cluster autoscaler to stop", urn, _STOP_TIMEOUT, reason)


def serve(api: KubernetesApi, options: Mapping[str, str], urn: str | None) -> None:
    """Add missing node groups (`--nodes` values by name), and start a stopped autoscaler."""

    def reason() -> None:
        autoscaler = api.get(Autoscaler, CLUSTER_AUTOSCALER, NAMESPACE)
        if autoscaler is None:
            return
        known = autoscaler.command
        if missing := [option for group, option in options.items() if not _serves(known, group)]:
            start(api, [*known, *(f"{GROUP_OPTION}{option}" for option in missing)])
        elif not autoscaler.replicas:
            start(api, known)

    wait_for("the cluster autoscaler", urn, _STOP_TIMEOUT, reason)


def start(api: KubernetesApi, how: Sequence[str], *, replicas: int = 1) -> None:
    """Set the autoscaler's container command (`how`) and replica count, if it is installed."""
    containers = [{"name": CLUSTER_AUTOSCALER, "command": list(how)}]
    patch = {"spec": {"replicas": replicas, "template": {"spec": {"containers": containers}}}}
    # A strategic merge patch merges containers by name.
    kind = "application/strategic-merge-patch+json"
    api.call("PATCH", f"{Autoscaler.collection(NAMESPACE)}/{CLUSTER_AUTOSCALER}", patch, kind)


def restart(api: KubernetesApi) -> None:
    """
    Restart the autoscaler to clear its caches of servers and node templates.

    It predicts new nodes from the last node that it saw in each group, for ten years. It would not
    scale up an empty pool for pods that need a newly added label.
    """
    for pod in _pods(api):
        api.call("DELETE", f"{Pod.collection(NAMESPACE)}/{pod.name}")


def _pods(api: KubernetesApi) -> list[Pod]:
    return api.all(Pod, NAMESPACE, labels=f"app={CLUSTER_AUTOSCALER}")


def _serves(how: Sequence[str], *groups: str) -> bool:
    return any(
        argument.startswith(GROUP_OPTION) and argument.rpartition(":")[2] in groups
        for argument in how
    )
