"""
Watch whether the scheduler places the pods of a node that is removed, and stop if it cannot.

The prediction in `rescheduling` rejects only what is certain. This finds the rest, such as an
anti-affinity, a host port, or free memory that is spread over too many nodes.
"""

import time
from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import Final

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.capacity import active_pods, is_expendable
from oxide_components.clients.kubernetes.drain import evict_pod, is_evictable, uid_of
from oxide_components.clients.kubernetes.objects import KubeNode, qualified_name
from oxide_components.clients.kubernetes.scheduling import Pod
from oxide_components.clients.kubernetes.services import is_serving, node_of
from oxide_components.clients.kubernetes.unschedulable import (
    controller_of,
    described,
    is_created_since,
    is_held_by_spread,
    is_unschedulable,
    unschedulable_pods,
)
from oxide_components.cluster.scheduling import forecast as rescheduling
from oxide_components.cluster.scheduling.forecast import Change, Placement, placement
from oxide_components.common.process.progress import wait_until
from oxide_components.errors import OxideError

from .inputs import DrainInputs

_SYSTEM_NAMESPACE: Final = "kube-system"


class NoRoomError(OxideError):
    """A removal was stopped, because some pods have no other node."""


class RoomWatch:
    """
    Compares each controller's scheduled pods with those that it had before the drain.

    So a pod that was Pending before stops nothing, but one that an evicted pod preempts does.
    """

    def __init__(
        self,
        api: KubernetesApi,
        cluster: DrainInputs,
        node: KubeNode,
        change: Change,
        prediction: Placement,
    ) -> None:
        self._api = api
        self._urn = cluster.urn
        self._node = node
        self._change = change
        self._prediction = prediction
        self._timeout = rescheduling.PLACE_TIMEOUT
        if prediction.can_grow:
            self._timeout = max(self._timeout, cluster.drain_timeout)
        pods = self._watched_pods()
        self._leaving = [pod for pod in pods if node_of(pod) == node.name]
        # A killed run may have evicted pods already.
        cordoned_at = node.cordoned_at if node.is_cordoned_by_oxide else None
        waiting = [pod for pod in pods if not node_of(pod)]
        inherited = [pod for pod in waiting if cordoned_at and is_created_since(pod, cordoned_at)]
        self._unrelated = set(map(uid_of, waiting)) - set(map(uid_of, inherited))
        self._expected = _scheduled(pods) + Counter(map(controller_of, inherited))
        self._first_seen: dict[str, float] = {}
        self.stranded: list[Pod] = []
        """The replacements that the scheduler had rejected at the last look."""

    def try_spare_pods(self) -> list[Pod]:
        """
        Evict one pod of each controller that has all its replicas here, and wait for its place.

        Return the evicted pods. The drain could otherwise take all replicas down at once.
        """
        replicas = defaultdict[str, list[Pod]](list)
        for pod in sorted(self._leaving, key=is_serving):
            if not (self._prediction.stays(pod) or _follows_other_pods(pod)):
                replicas[controller_of(pod)].append(pod)
        evicted = []
        for controller, (spare, *others) in replicas.items():
            is_only_here = 1 + len(others) == self._expected[controller]
            if others and is_only_here and self._try_eviction(spare):
                evicted.append(spare)
        if evicted:
            self.await_places()
        return evicted

    def look(self) -> None:
        """Raise NoRoomError if a replacement has stayed unschedulable for too long."""
        self.stranded = self._stranded_pods()
        now = time.monotonic()
        for pod in self.stranded:
            if now - self._first_seen.setdefault(uid_of(pod), now) >= self._timeout:
                raise self._error(
                    f"no other node has accepted {described(self.stranded)} for "
                    f"{self._timeout:.0f} s"
                )

    def await_places(self) -> None:
        """Wait until the evicted pods' replacements are scheduled, or raise NoRoomError."""
        # A controller can take long to create a replacement, or need none.
        end_of_patience = time.monotonic() + rescheduling.PLACE_TIMEOUT

        def reason() -> str | None:
            self.look()
            if self.stranded:
                return described(self.stranded)
            return self._unreplaced_reason() if time.monotonic() < end_of_patience else None

        timeout = self._timeout + 2 * rescheduling.PLACE_TIMEOUT
        awaited = f"other nodes to accept the pods of {self._node.name}"
        wait_until(awaited, self._urn, timeout, reason, silence=(ApiUnavailableError,))

    def refuse_shortage(self) -> None:
        """Raise NoRoomError if the pods of nodes that have left already took the room."""
        if reason := self._prediction.shortage_reason(self._api):
            raise self._error(reason)

    def _try_eviction(self, pod: Pod) -> bool:
        """The drain tries again, and reports a failure."""
        try:
            return evict_pod(self._api, pod) is None
        except ApiUnavailableError:
            return False

    def _stranded_pods(self) -> list[Pod]:
        rejected = [
            pod
            for pod in unschedulable_pods(self._api)
            if controller_of(pod) in self._expected and uid_of(pod) not in self._unrelated
        ]
        if not rejected:
            return []
        pods = self._watched_pods()
        missing = self._expected - _scheduled(pods)
        elsewhere = _scheduled(pod for pod in pods if node_of(pod) != self._node.name)
        return [
            pod
            for pod in rejected
            if controller_of(pod) in missing
            and not (controller_of(pod) in elsewhere and _may_wait(pod))
        ]

    def _unreplaced_reason(self) -> str | None:
        """Name an evicted pod about whose replacement the scheduler has not decided yet."""
        pods = self._watched_pods()
        decided = [pod for pod in pods if node_of(pod) or self._is_newly_rejected(pod)]
        missing = self._expected - Counter(map(controller_of, decided))
        remaining = set(map(uid_of, pods))
        for pod in self._leaving:
            if uid_of(pod) not in remaining and controller_of(pod) in missing:
                return f"pod {qualified_name(pod)} has no scheduled replacement yet"
        return None

    def _is_newly_rejected(self, pod: Pod) -> bool:
        return is_unschedulable(pod) and uid_of(pod) not in self._unrelated

    def _watched_pods(self) -> list[Pod]:
        return [
            pod
            for pod in active_pods(self._api)
            if controller_of(pod)
            and is_evictable(pod)
            and not (is_expendable(pod) or self._prediction.can_wait(pod))
        ]

    def _error(self, reason: str) -> NoRoomError:
        name = self._node.name
        if self._node.is_cordoned_by_oxide:
            outcome = "The node is put back in service"
        else:
            outcome = f"To put the node back in service, run `kubectl uncordon {name}`"
        # The pods would otherwise move to the next node that leaves.
        all_leaving = placement(self._api, {name, *self._change.leaving}, self._change)
        return NoRoomError(f"{reason}. {outcome}. {all_leaving.room_advice()}")


def _scheduled(pods: Iterable[Pod]) -> Counter[str]:
    """Count the pods that have a node, by their controller."""
    return Counter(controller_of(pod) for pod in pods if node_of(pod))


def _may_wait(pod: Pod) -> bool:
    """
    Return whether a replica is expected to be Pending until the update ends.

    Oxide lowers the replicas of add-ons after the removal, and a spread constraint counts the
    cordoned node until it is deleted.
    """
    return pod["metadata"]["namespace"] == _SYSTEM_NAMESPACE or is_held_by_spread(pod)


def _follows_other_pods(pod: Pod) -> bool:
    """Its replacement may have to wait until another pod has left the node too."""
    affinity = (pod["spec"].get("affinity") or {}).get("podAffinity") or {}
    return "requiredDuringSchedulingIgnoredDuringExecution" in affinity
