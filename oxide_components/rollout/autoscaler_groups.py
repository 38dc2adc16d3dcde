"""For which pools the running cluster autoscaler makes nodes. Its Deployment says so, with one option for each."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from oxide_components.facts.naming import CLUSTER_AUTOSCALER
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.kubernetes.drain import is_finished
from oxide_components.nodes.waiting import wait_for

_STOP_TIMEOUT: Final = 120.0
"""Seconds that the autoscaler's pod may take to end."""

_OPTION: Final = "--nodes="
_DEPLOYMENT: Final = f"/apis/apps/v1/namespaces/kube-system/deployments/{CLUSTER_AUTOSCALER}"
_PODS: Final = f"/api/v1/namespaces/kube-system/pods?labelSelector=app%3D{CLUSTER_AUTOSCALER}"


def command(api: KubernetesApi) -> list[str]:
    """How the autoscaler is started; empty where there is none."""
    found = api.call("GET", _DEPLOYMENT)
    return _command(found["spec"]["template"]) if found else []


def dismiss(
    api: KubernetesApi, before: Sequence[str], groups: Sequence[str], urn: str | None
) -> None:
    """
    Have no more nodes made for some groups, and wait until the autoscaler that made them has ended.

    `before` is its command. It continues for other groups, and without any it stops.
    """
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
        return "its pod is still there" if old else None

    wait_for("the cluster autoscaler to stop", urn, _STOP_TIMEOUT, reason)


def serve(api: KubernetesApi, options: Mapping[str, str], urn: str | None) -> None:
    """Have nodes created for groups, each with its option, also if a removal has ended that."""

    def reason() -> None:
        found = api.call("GET", _DEPLOYMENT)
        if found is None:
            return
        known = _command(found["spec"]["template"])
        if missing := [option for group, option in options.items() if not _serves(known, group)]:
            start(api, [*known, *(f"{_OPTION}{option}" for option in missing)])
        elif not found["spec"].get("replicas"):
            start(api, known)

    wait_for("the cluster autoscaler", urn, _STOP_TIMEOUT, reason)


def start(api: KubernetesApi, how: Sequence[str], *, replicas: int = 1) -> None:
    """Run the autoscaler with this command, or end it; where there is none, nothing happens."""
    containers = [{"name": CLUSTER_AUTOSCALER, "command": list(how)}]
    patch = {"spec": {"replicas": replicas, "template": {"spec": {"containers": containers}}}}
    # This kind merges containers by their names.
    kind = "application/strategic-merge-patch+json"
    api.call("PATCH", _DEPLOYMENT, patch, kind)


def restart(api: KubernetesApi) -> None:
    """
    Have the autoscaler forget what the nodes of its pools were like.

    It remembers the last one of each for ten years, and would start an empty pool for no pod that needs a new label.
    """
    for pod in api.items(_PODS):
        api.call("DELETE", f"/api/v1/namespaces/kube-system/pods/{pod['metadata']['name']}")


def _command(pod: Mapping[str, Any]) -> list[str]:
    (container,) = pod["spec"]["containers"]
    return list(container["command"])


def _serves(how: Sequence[str], *groups: str) -> bool:
    return any(one.startswith(_OPTION) and one.rpartition(":")[2] in groups for one in how)
