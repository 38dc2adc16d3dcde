"""Check that the pods of an autoscaled node fit on its replacement, and wait until they run."""

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final

from oxide_components.addons.expected_node import ExpectedNode
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError, listed
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.kubernetes.drain import pod_name
from oxide_components.kubernetes.places import Answer, Change, placement
from oxide_components.kubernetes.scheduling import Place
from oxide_components.nodes.waiting import wait_for

_LOOKS: Final = 5
"""
Number of consecutive polls without a pending pod after which the evicted pods count as rescheduled.

One poll is not enough: the controller may not have recreated an evicted pod yet, or the scheduler
may not have seen the new pod.
"""


class PendingPodsError(OxideError):
    """Some evicted pods are still pending. `owners` holds the UIDs of their controllers."""

    def __init__(self, reason: str, owners: Collection[str]) -> None:
        super().__init__(reason)
        self.owners = sorted(owners)


def unschedulable_reason(
    api: KubernetesApi, leaving: Collection[str], pool: str, expected: ExpectedNode | None
) -> str | None:
    """
    Return why the `leaving` nodes cannot be replaced with new nodes of the pool, or None if they
    can.

    They cannot if some of their pods could not be rescheduled, or if data on local volumes would be
    lost. `expected` has the labels and taints of a new node. If these are unknown, as in some
    previews, only the volumes are checked.
    """
    if expected is None or not is_known(expected):
        return placement(api, leaving).erased_reason()
    new = Place(labels=expected.labels, taints=expected.taints)
    found = placement(api, leaving, Change(coming=[new]))
    if found.erased or not (pods := found.pods(Answer.NEVER)):
        return found.erased_reason() or found.not_now_reason()
    nodes = listed(sorted({one.node for one in pods}))
    return (
        f"No node could run {listed([*map(str, pods)])} after replacing {nodes}, because the new "
        f"nodes of pool {pool} have different labels or taints. Revert your change to the pool, "
        f"or change the pods' requirements. {found.let_wait(pods)}"
    )


def wait_for_places(
    api: KubernetesApi, owners: Collection[str], urn: str | None, timeout: float, waited: int = 0
) -> None:
    """
    Wait until the pods that replace the evicted pods are no longer pending.

    `owners` holds the UIDs of the evicted pods' controllers, such as ReplicaSets. `waited` is the
    number of their pods that were already pending before the drain. The wait ends when at most
    `waited` pods are pending. Raises PendingPodsError on timeout.
    """
    looks = 0

    def reason() -> str | None:
        nonlocal looks
        waiting = sorted(waiting_pods(api, owners))
        if len(waiting) > waited:
            looks = 0
            return f"no node runs {listed(waiting)}"
        looks += 1
        return None if looks >= _LOOKS else "checking that no more pods become pending"

    if not owners:
        return
    try:
        wait_for("a replacement node for the evicted pods", urn, timeout, reason)
    except OxideError as error:
        why = (
            "`kubectl -n kube-system logs deployment/cluster-autoscaler` shows why no node was "
            "added"
        )
        raise PendingPodsError(f"{error}; {why}", owners) from None


def waiting_pods(api: KubernetesApi, owners: Collection[str]) -> set[str]:
    """
    Return the names of the pending pods that belong to the controllers whose UIDs are in `owners`.

    Other pods are ignored, because they can be pending for unrelated reasons, such as a pool at its
    maximum size.

    A pod that is scheduled but not yet running also counts as pending, because its node may no
    longer exist. A Node object outlives its deleted server by up to a minute. The autoscaler taints
    that object, but removes the taint when it restarts, so pods can still be scheduled there.
    """
    pending = api.items("/api/v1/pods?fieldSelector=status.phase%3DPending")
    return {pod_name(pod) for pod in pending if not owners_of([pod]).isdisjoint(owners)}


def owners_of(pods: Iterable[Mapping[str, Any]]) -> set[str]:
    """Return the UIDs of the pods' owners, such as ReplicaSets."""
    return {owner["uid"] for pod in pods for owner in pod["metadata"].get("ownerReferences") or []}
