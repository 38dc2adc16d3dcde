"""The pods of an autoscaled node that goes: whether new nodes would take them, and the wait until they have one."""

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
"""Looks in a row that have to find no waiting pod: an evicted one has no successor yet, or the scheduler has not seen that."""


class HomelessError(OxideError):
    """No node takes some pods; `owners` are the uids of what owns them."""

    def __init__(self, reason: str, owners: Collection[str]) -> None:
        super().__init__(reason)
        self.owners = sorted(owners)


def homeless_reason(
    api: KubernetesApi, leaving: Collection[str], pool: str, expected: ExpectedNode | None
) -> str | None:
    """Why the nodes with these names cannot be replaced by `expected` ones; None if their pods will find a place, or a preview cannot tell."""
    if expected is None or not is_known(expected):
        return placement(api, leaving).erased_reason()
    new = Place(labels=expected.labels, taints=expected.taints)
    found = placement(api, leaving, Change(coming=[new]))
    if found.erased or not (pods := found.pods(Answer.NEVER)):
        return found.erased_reason() or found.not_now_reason()
    nodes = listed(sorted({one.node for one in pods}))
    return (
        f"{listed([*map(str, pods)])}: no node has that once {nodes} is replaced, because new nodes "
        f"of pool {pool} are different. Set the old value back, or change what the pods need. "
        f"{found.let_wait(pods)}"
    )


def wait_for_places(
    api: KubernetesApi, owners: Collection[str], urn: str | None, timeout: float, waited: int = 0
) -> None:
    """Wait until no more pods of these owners wait than have `waited` before; else a HomelessError."""
    looks = 0

    def reason() -> str | None:
        nonlocal looks
        waiting = sorted(waiting_pods(api, owners))
        if len(waiting) > waited:
            looks = 0
            return f"no node runs {listed(waiting)}"
        looks += 1
        return None if looks >= _LOOKS else "more may be made"

    if not owners:
        return
    try:
        wait_for("a replacement node for the evicted pods", urn, timeout, reason)
    except OxideError as error:
        why = "`kubectl -n kube-system logs deployment/cluster-autoscaler` tells why none comes"
        raise HomelessError(f"{error}; {why}", owners) from None


def waiting_pods(api: KubernetesApi, owners: Collection[str]) -> set[str]:
    """
    Pods of these owners that do not run yet. Others may wait for reasons of their own, such as a queue beyond `max`.

    To have a node is not enough: for a minute, that may be one whose server is gone. An autoscaler that starts takes away the taint with
    which the last one has kept pods off it.
    """
    pending = api.items("/api/v1/pods?fieldSelector=status.phase%3DPending")
    return {pod_name(pod) for pod in pending if not owners_of([pod]).isdisjoint(owners)}


def owners_of(pods: Iterable[Mapping[str, Any]]) -> set[str]:
    """Uids of what makes the pods anew, such as ReplicaSets."""
    return {owner["uid"] for pod in pods for owner in pod["metadata"].get("ownerReferences") or []}
