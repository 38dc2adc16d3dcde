"""Enable and disable node groups by editing the cluster autoscaler's `--nodes` flags."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import is_finished
from oxide_components.cluster.nodes.polling import wait_for
from oxide_components.common.facts.naming import CLUSTER_AUTOSCALER

_STOP_TIMEOUT: Final = 120.0
"""Seconds to wait for the autoscaler's pod to terminate."""

NODE_LIMIT: Final = "--max-nodes-total="
_OPTION: Final = "--nodes="
_DEPLOYMENT: Final = f"/apis/apps/v1/namespaces/kube-system/deployments/{CLUSTER_AUTOSCALER}"
_PODS: Final = f"/api/v1/namespaces/kube-system/pods?labelSelector=app%3D{CLUSTER_AUTOSCALER}"


def command(api: KubernetesApi) -> list[str]:
    """Return the autoscaler's container command, or an empty list if it is not installed."""
    deployment = api.call("GET", _DEPLOYMENT)
    return _command(deployment["spec"]["template"]) if deployment else []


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
    if any(argument.startswith(_OPTION) for argument in others):
        start(api, others)
    else:
        start(api, before, replicas=0)

    def reason() -> str | None:
        running = [pod for pod in api.items(_PODS) if not is_finished(pod)]
        old = [pod for pod in running if _serves(_command(pod), *groups)]
        # The pod of a node that is down stays Terminating.
        down = {node.name for node in api.list_nodes() if not node.is_ready} if old else set()
        is_there = any(pod["spec"].get("nodeName") not in down for pod in old)
        return "its pod is still there" if is_there else None

    wait_for("the cluster autoscaler to stop", urn, _STOP_TIMEOUT, reason)


def serve(api: KubernetesApi, options: Mapping[str, str], urn: str | None) -> None:
    """Add missing node groups (`--nodes` values by name), and start a stopped autoscaler."""

    def reason() -> None:
        deployment = api.call("GET", _DEPLOYMENT)
        if deployment is None:
            return
        known = _command(deployment["spec"]["template"])
        if missing := [option for group, option in options.items() if not _serves(known, group)]:
            start(api, [*known, *(f"{_OPTION}{option}" for option in missing)])
        elif not deployment["spec"].get("replicas"):
            start(api, known)

    wait_for("the cluster autoscaler", urn, _STOP_TIMEOUT, reason)


def start(api: KubernetesApi, how: Sequence[str], *, replicas: int = 1) -> None:
    """Set the autoscaler's container command (`how`) and replica count, if it is installed."""
    containers = [{"name": CLUSTER_AUTOSCALER, "command": list(how)}]
    patch = {"spec": {"replicas": replicas, "template": {"spec": {"containers": containers}}}}
    # A strategic merge patch merges containers by name.
    kind = "application/strategic-merge-patch+json"
    api.call("PATCH", _DEPLOYMENT, patch, kind)


def restart(api: KubernetesApi) -> None:
    """
    Restart the autoscaler to clear its caches of servers and node templates.

    It predicts new nodes from the last node that it saw in each group, for ten years. It would not
    scale up an empty pool for pods that need a newly added label.
    """
    for pod in api.items(_PODS):
        api.call("DELETE", f"/api/v1/namespaces/kube-system/pods/{pod['metadata']['name']}")


def _command(pod: Mapping[str, Any]) -> list[str]:
    (container,) = pod["spec"]["containers"]
    return list(container["command"])


def _serves(how: Sequence[str], *groups: str) -> bool:
    return any(
        argument.startswith(_OPTION) and argument.rpartition(":")[2] in groups for argument in how
    )
