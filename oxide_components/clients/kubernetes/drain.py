"""Drains a node through the eviction API, which respects PDBs, and lists the pods concerned."""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from math import inf

from oxide_components.common.process.progress import (
    WaitTimeoutError,
    comes_true,
    log_progress,
    stop_if_interrupted,
    wait_until,
)
from oxide_components.errors import listed

from .api import ApiUnavailableError, KubernetesApi
from .pods import Pod
from .scheduling import CORDON, tolerations_of

_ENDING = "is terminating"
_FIX = (
    "If a PodDisruptionBudget blocks a pod, add a replica or relax the PDB. "
    "If this program declares them, deploy that change first: `pulumi up --target '**::NAME'`, "
    "where NAME is the updated object or release in the preview. "
    "If pods need longer to stop, increase rollout.drainTimeout"
)

KUBELET_TIMEOUT = 60.0
"""
Seconds that a drain keeps waiting for a terminating pod on a NotReady node, after the pod's grace
period has ended. Such a node has no working kubelet to finish the termination.
"""

VOLUME_TIMEOUT = 60.0
"""
Seconds to wait for the volumes of a drained node to be detached.

If the node goes down while volumes are still attached, Kubernetes waits 6 minutes
(`maxWaitForUnmountDuration`) before it attaches them to another node.
"""


class DrainTimeoutError(WaitTimeoutError):
    """
    A drain did not evict all pods within `rollout.drainTimeout`. The error message tells the user
    how to fix this.
    """


def drain(
    api: KubernetesApi,
    node: str,
    timeout: float,
    urn: str | None,
    *,
    comes_back: bool = False,
    stays: Callable[[Pod], bool] = lambda _pod: False,
    evicted: Sequence[Pod] = (),
    look: Callable[[], None] = lambda: None,
) -> None:
    """
    Evict the pods of a cordoned node, and wait until their volumes, and those of the pods that the
    caller has already `evicted`, are detached.

    Pods for which `stays` returns True are not evicted. If the node is only being restarted
    (`comes_back`), pods without a controller are not evicted either. Their containers stop with the
    node, but the Pod objects remain, so that a user can still inspect them.

    `look` is called before each round of evictions, and can raise to end the drain.

    On timeout, the error lists the remaining pods and the reason why each is still there.
    """
    moving: set[str] | None = None
    had_late_pods: set[str] = set()
    due: dict[str, float] = {}
    volumes: set[str] = set()
    pods: list[Pod] = []

    def remaining() -> str | None:
        nonlocal moving, volumes, pods
        look()
        pods = pods_to_move(api, node, comes_back=comes_back, stays=stays)
        pods = _remaining(api, node, pods, due)
        if moving is None:
            volumes = api.volumes_of([*evicted, *pods])
            moving = {pod.uid for pod in pods}
        # A pod that appears during the drain may have been scheduled just before the cordon, so
        # evict it too. Do this only once per owner, and not for pods that tolerate the cordon: such
        # pods, and pods that set nodeName, would return after every eviction.
        late = [pod for pod in pods if pod.uid not in moving and not tolerations_of(pod, CORDON)]
        moving.update(pod.uid for pod in late if _owner(pod) not in had_late_pods)
        had_late_pods.update(map(_owner, late))
        return _evicted(api, [pod for pod in pods if pod.uid in moving])

    def are_free() -> bool:
        with suppress(ApiUnavailableError):
            if not (attached := volumes & api.attached_volumes(node)):
                return True
            log_progress(urn, f"waiting for {len(attached)} volumes to be detached")
        return False

    try:
        wait_until("the drain", urn, timeout, remaining, interval=1, silence=(ApiUnavailableError,))
    except WaitTimeoutError as error:
        now = time.monotonic()
        stuck = [pod for pod in pods if due.get(pod.uid, inf) - KUBELET_TIMEOUT < now]
        fix = _stuck_fix(stuck[0]) if stuck else _room_fix(api, pods) or _FIX
        raise DrainTimeoutError(f"{error}. {fix}") from None
    if volumes:
        comes_true(are_free, VOLUME_TIMEOUT)


def _room_fix(api: KubernetesApi, pods: Sequence[Pod]) -> str | None:
    """A PDB holds a pod while another replica has no node. One more replica would not help."""
    controllers = {pod.controller_uid for pod in pods if not pod.is_terminating} - {""}
    try:
        waiting = [pod for pod in unschedulable_pods(api) if pod.controller_uid in controllers]
    except ApiUnavailableError:
        return None
    if not waiting:
        return None
    return (
        f"The drain waits for {described(waiting)}, which no other node accepts. Add one more "
        "worker first: increase the number of workers in a pool that can run the pod. You can "
        "lower it again after the update"
    )


def _stuck_fix(pod: Pod) -> str:
    kubectl = f"kubectl -n {pod.namespace}"
    problem = f"Pod {pod.qualified_name} is past its grace period"
    if pod.finalizers:
        patch = """'{"metadata":{"finalizers":null}}'"""
        return (
            f"{problem}, and waits for the finalizer {listed(pod.finalizers)}. If that controller "
            f"cannot finish, run `{kubectl} patch pod {pod.name} --type=merge -p {patch}`"
        )
    return f"{problem}. If it no longer writes data, run `{kubectl} delete pod {pod.name} --force`"


def _remaining(
    api: KubernetesApi, node: str, pods: Sequence[Pod], due: dict[str, float]
) -> list[Pod]:
    """
    Return the pods that the drain still has to wait for.

    Pods that are stuck terminating on a NotReady node are left out. That is safe because the node
    is shut down or rebooted after the drain, which stops them. `due` maps the UID of each
    terminating pod to the time from which it counts as stuck. This function adds an entry when it
    first sees a pod terminating.
    """
    now = time.monotonic()
    for pod in pods:
        if pod.is_terminating:
            due.setdefault(pod.uid, now + pod.grace_period + KUBELET_TIMEOUT)
    overdue = {pod.uid for pod in pods if due.get(pod.uid, now) < now}
    here = api.node(node) if overdue else None
    if not overdue or (here and here.is_ready):
        return list(pods)
    return [pod for pod in pods if pod.uid not in overdue]


def _evicted(api: KubernetesApi, pods: Sequence[Pod]) -> str | None:
    """
    Try once to evict each pod.

    Return a message that lists each pod and why it is still there, or None if there are no pods.
    """
    holding = {pod.qualified_name: evict_pod(api, pod) or _ENDING for pod in pods}
    # List blocked pods first: they matter more than pods that are already terminating.
    ordered = sorted(holding.items(), key=lambda item: item[1] == _ENDING)
    return listed([f"pod {name} ({reason})" for name, reason in ordered]) or None


def evict_pod(api: KubernetesApi, pod: Pod) -> str | None:
    """Return why the eviction was refused, or None if the pod is terminating or gone."""
    if pod.is_terminating:
        return None
    stop_if_interrupted(f"evicting pod {pod.qualified_name}")
    refusal = api.evict(pod.namespace, pod.name)
    return refusal and refusal.rstrip(".")


def _owner(pod: Pod) -> str:
    """Return the UID of the pod's owner, or the pod's name if it has no owner."""
    return pod.owners[0].uid if pod.owners else pod.qualified_name


def pods_to_move(
    api: KubernetesApi,
    node: str,
    *,
    comes_back: bool = False,
    stays: Callable[[Pod], bool] = lambda _pod: False,
) -> list[Pod]:
    """Return the pods that `drain` evicts if it gets the same arguments."""
    return [
        pod
        for pod in pods_on(api, node)
        if pod.is_evictable and (pod.controller or not comes_back) and not stays(pod)
    ]


def pods_on(api: KubernetesApi, node: str) -> list[Pod]:
    return api.all(Pod, fields=f"spec.nodeName={node}")


def running_pods_in(api: KubernetesApi, namespace: str) -> list[Pod]:
    """Return the pods of a namespace that have a node, and are neither finished nor terminating."""
    pods = api.all(Pod, namespace)
    return [pod for pod in pods if pod.node_name and not (pod.is_finished or pod.is_terminating)]


def active_pods(api: KubernetesApi) -> list[Pod]:
    """Return the pods of all namespaces that are neither finished nor terminating."""
    unfinished = api.all(Pod, fields="status.phase!=Succeeded,status.phase!=Failed")
    return [pod for pod in unfinished if not pod.is_terminating]


def pending_pods(api: KubernetesApi) -> list[Pod]:
    return api.all(Pod, fields="status.phase=Pending")


def unschedulable_pods(api: KubernetesApi) -> list[Pod]:
    return [pod for pod in pending_pods(api) if pod.is_unschedulable]


def described(pods: Sequence[Pod]) -> str:
    """Name the pods, with the scheduler's reason for the first."""
    return f"pod {listed([pod.qualified_name for pod in pods])} ({pods[0].scheduling_failure})"
