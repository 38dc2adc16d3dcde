"""Draining: emptying a node through the eviction API, which keeps to every PodDisruptionBudget."""

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from oxide_components.engine.progress import (
    WaitTimeoutError,
    comes_true,
    log_progress,
    stop_if_interrupted,
    wait_until,
)
from oxide_components.errors import listed

from .api import ApiUnavailableError, KubernetesApi
from .scheduling import CORDON, Pod, tolerations_of

_MIRROR = "kubernetes.io/config.mirror"
_FINISHED = frozenset({"Succeeded", "Failed"})
_ENDING = "is terminating"
_FIX = (
    "If a PodDisruptionBudget blocks a pod, add a replica or relax the PDB. "
    "If pods need longer to stop, increase rollout.drainTimeout"
)

KUBELET_TIMEOUT = 60.0
"""Seconds beyond its grace period after which a pod is no longer waited for on a node that is not Ready: no kubelet ends it."""

VOLUME_TIMEOUT = 60.0
"""
Seconds that the volumes of a drained node may take to be detached.

Where the node goes first, Kubernetes waits 6 min before it attaches them elsewhere (`maxWaitForUnmountDuration`).
"""


class DrainTimeoutError(WaitTimeoutError):
    """Pods remained on a node after `rollout.drainTimeout`. The message includes the fix."""


def is_evictable(pod: Mapping[str, Any]) -> bool:
    """Whether a drain has to move a pod: not those of DaemonSets, static ones and finished ones."""
    metadata = pod.get("metadata", {})
    owners = metadata.get("ownerReferences") or []
    return not (
        _MIRROR in (metadata.get("annotations") or {})
        or any(owner.get("kind") == "DaemonSet" for owner in owners)
        or is_finished(pod)
    )


def is_finished(pod: Mapping[str, Any]) -> bool:
    """Whether all containers of a pod have ended and will not restart."""
    return pod.get("status", {}).get("phase") in _FINISHED


def has_controller(pod: Mapping[str, Any]) -> bool:
    """Whether something makes the pod anew when it is gone."""
    return any(owner.get("controller") for owner in pod["metadata"].get("ownerReferences") or ())


def pod_name(pod: Mapping[str, Any]) -> str:
    """Its name with its namespace."""
    return f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"


def drain(
    api: KubernetesApi,
    node: str,
    timeout: float,
    urn: str | None,
    *,
    comes_back: bool = False,
    stays: Callable[[Pod], bool] = lambda _pod: False,
) -> None:
    """
    Evict the pods of a cordoned node, except where one `stays`, and wait until their volumes are free.

    If the node `comes_back` from a restart, pods without a controller stay: they end with it, but can still be looked at. When time is up,
    the error names the pods and what holds them.
    """
    moving: set[str] | None = None
    had_late_pods: set[str] = set()
    due: dict[str, float] = {}
    volumes: set[str] = set()

    def remaining() -> str | None:
        nonlocal moving, volumes
        pods = [pod for pod in pods_to_move(api, node, comes_back=comes_back) if not stays(pod)]
        pods = _still_there(api, node, pods, due)
        if moving is None:
            volumes, moving = api.volumes_of(pods), set(map(_uid, pods))
        # A late pod may have been scheduled just before the cordon. But the successors of a pod
        # that tolerates the cordon, or is pinned by nodeName, return after every eviction.
        late = [pod for pod in pods if _uid(pod) not in moving and not tolerations_of(pod, CORDON)]
        moving.update(_uid(pod) for pod in late if _owner(pod) not in had_late_pods)
        had_late_pods.update(map(_owner, late))
        return _evicted(api, [pod for pod in pods if _uid(pod) in moving])

    def are_free() -> bool:
        with suppress(ApiUnavailableError):
            if not (attached := volumes & api.attached_volumes(node)):
                return True
            log_progress(urn, f"waiting for {len(attached)} volumes to be detached")
        return False

    try:
        wait_until("the drain", urn, timeout, remaining, interval=1, silence=(ApiUnavailableError,))
    except WaitTimeoutError as error:
        raise DrainTimeoutError(f"{error}. {_FIX}") from None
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


def pods_on(api: KubernetesApi, node: str) -> list[dict[str, Any]]:
    """All pods of a node."""
    return api.items(f"/api/v1/pods?fieldSelector=spec.nodeName%3D{node}")


def pods_to_move(
    api: KubernetesApi, node: str, *, comes_back: bool = False
) -> list[dict[str, Any]]:
    """Pods that a drain of the node has to move; `comes_back` as for `drain`."""
    return [
        pod
        for pod in pods_on(api, node)
        if is_evictable(pod) and (has_controller(pod) or not comes_back)
    ]


def _evicted(api: KubernetesApi, pods: Sequence[Mapping[str, Any]]) -> str | None:
    """One eviction for every pod that still has to go; what remains and why."""
    holding = {}
    for pod in pods:
        metadata = pod["metadata"]
        reason = None
        if not metadata.get("deletionTimestamp"):
            stop_if_interrupted(f"evicting pod {pod_name(pod)}")
            reason = api.evict(metadata["namespace"], metadata["name"])
        holding[pod_name(pod)] = reason or _ENDING
    # What a budget refuses says more than what will end by itself.
    ordered = sorted(holding.items(), key=lambda item: item[1] == _ENDING)
    return listed([f"pod {name} ({reason.rstrip('.')})" for name, reason in ordered]) or None


def _uid(pod: Mapping[str, Any]) -> str:
    return str(pod["metadata"].get("uid", ""))


def _owner(pod: Mapping[str, Any]) -> str:
    """The uid of the object that creates a pod's successors. Without an owner, the pod's name."""
    owners = pod["metadata"].get("ownerReferences")
    return str(owners[0].get("uid", "")) if owners else pod_name(pod)
