"""Draining: emptying a node through the eviction API, which keeps to every PodDisruptionBudget."""

import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import Any

from oxide_components.engine.progress import comes_true, log_progress, wait_until
from oxide_components.errors import listed

from .api import ApiUnavailableError, KubernetesApi
from .objects import NETWORK_NOT_READY, KubeNode

_MIRROR = "kubernetes.io/config.mirror"
_FINISHED = frozenset({"Succeeded", "Failed"})
_KEEPS_AWAY = frozenset({"NoSchedule", "NoExecute"})
_CORDON = "node.kubernetes.io/unschedulable"
_SETTLING = frozenset(
    {
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/unreachable",
        "node.kubernetes.io/network-unavailable",
        NETWORK_NOT_READY,
        "node.cloudprovider.kubernetes.io/uninitialized",
        # The cloud controller's, of a server that was off, until its next round.
        "node.cloudprovider.kubernetes.io/shutdown",
    }
)
"""
Taints of a node that comes (back) into service, which go by themselves.

The Ready condition is ahead of them: the node controller looks after its NoExecute taints every 5 s
(`--node-monitor-period`), Cilium's operator after its own when the agent is up.
"""
_UNDER_PRESSURE = frozenset(
    {
        "node.kubernetes.io/disk-pressure",
        "node.kubernetes.io/memory-pressure",
        "node.kubernetes.io/pid-pressure",
    }
)
"""Taints of a node that takes no pods for the moment: the kubelet keeps each for 5 min after its cause has gone."""
_PASSING = frozenset({_CORDON, *_SETTLING, *_UNDER_PRESSURE})
"""Taints that say nothing of which pods belong on a node. Every cordoned node has the cordon's, beside `unschedulable`."""
_ENDING = "is terminating"

REFUGE_TIMEOUT = 30.0
"""Seconds that a node which could take the pods of another may take to become Ready and free of pressure."""

KUBELET_TIMEOUT = 60.0
"""Seconds beyond its grace period after which a pod is no longer waited for on a node that is not Ready: no kubelet ends it."""

VOLUME_TIMEOUT = 60.0
"""
Seconds that the volumes of a drained node may take to be detached.

Where the node goes first, Kubernetes waits 6 min before it attaches them elsewhere (`maxWaitForUnmountDuration`).
"""


def is_evictable(pod: Mapping[str, Any]) -> bool:
    """Whether a drain has to move a pod: not those of DaemonSets, static ones and finished ones."""
    metadata = pod.get("metadata", {})
    owners = metadata.get("ownerReferences") or []
    return not (
        _MIRROR in (metadata.get("annotations") or {})
        or any(owner.get("kind") == "DaemonSet" for owner in owners)
        or pod.get("status", {}).get("phase") in _FINISHED
    )


def has_controller(pod: Mapping[str, Any]) -> bool:
    """Whether something makes the pod anew when it is gone."""
    return any(owner.get("controller") for owner in pod["metadata"].get("ownerReferences") or ())


def pod_name(pod: Mapping[str, Any]) -> str:
    """Its name with its namespace."""
    return f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"


def keeps_away(taints: Collection[Mapping[str, Any]], pod: Mapping[str, Any]) -> bool:
    """Whether taints that stay keep a pod off their node."""
    return any(_stays(taint) and not _tolerates(pod, taint) for taint in taints)


def places_for_pods_of(
    nodes: Collection[KubeNode], origin: KubeNode, leaving: Collection[str]
) -> list[KubeNode]:
    """Nodes that are not `leaving` and on which the pods of `origin` can run once they are Ready: schedulable, and without more taints."""
    return [
        node
        for node in nodes
        if node.name not in leaving and not node.is_cordoned and _taints(node) <= _taints(origin)
    ]


def can_move_pods(
    api: KubernetesApi, origin: KubeNode, leaving: Collection[str], urn: str | None
) -> bool:
    """
    Whether the pods of a leaving node have somewhere to go; nodes that are not Ready get `REFUGE_TIMEOUT` to become so.

    A place that stays under pressure is one: pods that may not wait for it are held by their budgets. An API that stays silent is an error.
    """
    ready: list[KubeNode] = []

    def is_known() -> bool:
        nonlocal ready
        found = places_for_pods_of(api.list_nodes(), origin, leaving)
        ready = [node for node in found if node.is_ready]
        if not found or not all(map(_is_under_pressure, ready)):
            return True
        names = ", ".join(node.name for node in found)
        log_progress(urn, f"{names} not Ready or under pressure; waiting for a place for its pods")
        return False

    comes_true(is_known, REFUGE_TIMEOUT, silence=(ApiUnavailableError,))
    return bool(ready)


def drain(
    api: KubernetesApi, node: str, timeout: float, urn: str | None, *, comes_back: bool = False
) -> None:
    """
    Evict every pod of a cordoned node and wait until they are gone, and their volumes are free.

    If the node `comes_back` from a restart, pods without a controller stay: they end with it, but can still be looked at. When time is up,
    the error names the pods and what holds them.
    """
    at_first: set[str] | None = None
    due: dict[str, float] = {}
    volumes: set[str] = set()

    def remaining() -> str | None:
        nonlocal at_first, volumes
        pods = _still_there(api, node, pods_to_move(api, node, comes_back=comes_back), due)
        if at_first is None:
            volumes, at_first = api.volumes_of(pods), set(map(_uid, pods))
        # Where there is no better place, the successor of such a pod comes back at once, and would be evicted for ever.
        cordon = {"key": _CORDON, "effect": "NoSchedule"}
        return _evicted(api, [p for p in pods if _uid(p) in at_first or not _tolerates(p, cordon)])

    def are_free() -> bool:
        with suppress(ApiUnavailableError):
            if not (attached := volumes & api.attached_volumes(node)):
                return True
            log_progress(urn, f"waiting for {len(attached)} volumes to be detached")
        return False

    wait_until("the drain", urn, timeout, remaining, interval=1, silence=(ApiUnavailableError,))
    if volumes:
        comes_true(are_free, VOLUME_TIMEOUT)


def _still_there(
    api: KubernetesApi, node: str, pods: Sequence[dict[str, Any]], due: dict[str, float]
) -> list[dict[str, Any]]:
    """Pods without those that no kubelet ends any more. A drained node is stopped afterwards."""
    now = time.monotonic()
    for pod in pods:
        metadata = pod["metadata"]
        if metadata.get("deletionTimestamp"):
            grace = float(metadata.get("deletionGracePeriodSeconds") or 0)
            due.setdefault(_uid(pod), now + grace + KUBELET_TIMEOUT)
    overdue = {_uid(pod) for pod in pods if due.get(_uid(pod), now) < now}
    here = api.node(node) if overdue else None
    if not overdue or (here and here.is_ready):
        return list(pods)
    return [pod for pod in pods if _uid(pod) not in overdue]


def pods_to_move(
    api: KubernetesApi, node: str, *, comes_back: bool = False
) -> list[dict[str, Any]]:
    """Pods that a drain of the node has to move; `comes_back` as for `drain`."""
    return [
        pod
        for pod in api.items(f"/api/v1/pods?fieldSelector=spec.nodeName%3D{node}")
        if is_evictable(pod) and (has_controller(pod) or not comes_back)
    ]


def lone_pods(api: KubernetesApi, node: str) -> list[str]:
    """Pods of a node that nothing makes anew: they end when the node restarts."""
    return [pod_name(pod) for pod in pods_to_move(api, node) if not has_controller(pod)]


def _evicted(api: KubernetesApi, pods: Sequence[Mapping[str, Any]]) -> str | None:
    """One eviction for every pod that still has to go; what remains and why."""
    holding = {}
    for pod in pods:
        metadata = pod["metadata"]
        reason = None
        if not metadata.get("deletionTimestamp"):
            reason = api.evict(metadata["namespace"], metadata["name"])
        holding[pod_name(pod)] = reason or _ENDING
    # What a budget refuses says more than what will end by itself.
    ordered = sorted(holding.items(), key=lambda item: item[1] == _ENDING)
    return listed([f"pod {name} ({reason.rstrip('.')})" for name, reason in ordered]) or None


def _uid(pod: Mapping[str, Any]) -> str:
    return str(pod["metadata"].get("uid", ""))


def _tolerates(pod: Mapping[str, Any], taint: Mapping[str, Any]) -> bool:
    return any(
        toleration.get("key") in (None, "", taint["key"])
        and toleration.get("effect") in (None, "", taint["effect"])
        and (
            toleration.get("operator") == "Exists"
            or (toleration.get("value") or "") == (taint.get("value") or "")
        )
        for toleration in pod.get("spec", {}).get("tolerations") or []
    )


def _stays(taint: Mapping[str, Any]) -> bool:
    return taint.get("effect") in _KEEPS_AWAY and taint.get("key") not in _PASSING


def _taints(node: KubeNode) -> set[tuple[str, str]]:
    return {(one.get("key", ""), one.get("value") or "") for one in filter(_stays, node.taints)}


def _is_under_pressure(node: KubeNode) -> bool:
    return any(taint.get("key") in _UNDER_PRESSURE for taint in node.taints)
