"""
Watch whether the scheduler places the pods of a node that is removed, and stop if it cannot.

The forecast rejects only what is certain. This finds the rest, such as an anti-affinity, a host
port, or free memory that is spread over too many nodes.
"""

import time
from collections import Counter, defaultdict
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.drain import (
    active_pods,
    described,
    evict_pod,
    unschedulable_pods,
)
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.common.process.progress import (
    comes_true,
    log_progress,
    log_warning,
    wait_until,
)
from oxide_components.errors import OxideError, listed

from . import advice, refusals
from .forecast import Forecast, Removal
from .room import Shortage, removal_shortage

_SYSTEM_NAMESPACE: Final = "kube-system"
"""Oxide lowers the replicas of add-ons only after the removal."""


class NoRoomError(OxideError):
    """A removal was stopped, because some pods have no other node."""


class RoomWatch:
    """
    Compares each controller's scheduled pods with those that it had before the drain.

    So a pod that was Pending before stops nothing, but one that an evicted pod preempts does.
    """

    def __init__(
        self,
        forecast: Forecast,
        removal: Removal,
        node: KubeNode,
        urn: str | None,
        drain_timeout: float,
    ) -> None:
        self._api = forecast.api
        self._forecast = forecast
        self._removal = removal
        self._node = node
        self._urn = urn
        self._growth_timeout = max(refusals.PLACE_TIMEOUT, drain_timeout)
        pods = self._watched_pods()
        self._leaving = [pod for pod in pods if pod.node_name == node.name]
        # A killed run may have evicted pods already.
        cordoned_at = node.cordoned_at if node.is_cordoned_by_oxide else None
        waiting = [pod for pod in pods if not pod.node_name]
        inherited = [pod for pod in waiting if cordoned_at and pod.created_at >= cordoned_at]
        self._unrelated = {pod.uid for pod in waiting} - {pod.uid for pod in inherited}
        self._expected = _scheduled(pods) + _by_controller(inherited)
        self._first_seen: dict[str, float] = {}
        self.stranded: list[Pod] = []
        """The replacements that the scheduler had rejected at the last look."""

    def try_spare_pods(self) -> list[Pod]:
        """
        Evict one pod of each controller that has all its replicas here, and wait for its place.

        Return the evicted pods. The drain could otherwise take all replicas down at once.
        """
        replicas = defaultdict[str, list[Pod]](list)
        for pod in sorted(self._leaving, key=lambda pod: pod.is_ready):
            # With a pod affinity, a replacement may have to wait until another pod has left too.
            if not (self._removal.stays(pod) or pod.required_affinity):
                replicas[pod.controller_uid].append(pod)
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
            can_get_new_node = self._removal.destinations.verdict(pod).can_get_new_node
            timeout = self._growth_timeout if can_get_new_node else refusals.PLACE_TIMEOUT
            if now - self._first_seen.setdefault(pod.uid, now) >= timeout:
                raise self._error(
                    f"no other node has accepted {described(self.stranded)} for {timeout:.0f} s"
                )

    def await_places(self) -> None:
        """Wait until the evicted pods' replacements are scheduled, or raise NoRoomError."""
        # A controller can take long to create a replacement, or need none.
        end_of_patience = time.monotonic() + refusals.PLACE_TIMEOUT

        def reason() -> str | None:
            self.look()
            if self.stranded:
                return described(self.stranded)
            return self._unreplaced_reason() if time.monotonic() < end_of_patience else None

        timeout = self._growth_timeout + 2 * refusals.PLACE_TIMEOUT
        awaited = f"other nodes to accept the pods of {self._node.name}"
        wait_until(awaited, self._urn, timeout, reason, silence=(ApiUnavailableError,))

    def refuse_shortage(self) -> None:
        """Raise NoRoomError if the pods of nodes that have left already took the room."""
        if shortage := removal_shortage(self._api, self._removal):
            raise self._error(advice.shortage_text(shortage), shortage)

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
            if pod.controller_uid in self._expected and pod.uid not in self._unrelated
        ]
        if not rejected:
            return []
        pods = self._watched_pods()
        missing = self._expected - _scheduled(pods)
        elsewhere = _scheduled(pod for pod in pods if pod.node_name != self._node.name)
        return [
            pod
            for pod in rejected
            if pod.controller_uid in missing
            and not (pod.controller_uid in elsewhere and _may_wait(pod))
        ]

    def _unreplaced_reason(self) -> str | None:
        """Name an evicted pod about whose replacement the scheduler has not decided yet."""
        pods = self._watched_pods()
        decided = [pod for pod in pods if pod.node_name or self._is_newly_rejected(pod)]
        missing = self._expected - _by_controller(decided)
        remaining = {pod.uid for pod in pods}
        for pod in self._leaving:
            if pod.uid not in remaining and pod.controller_uid in missing:
                return f"pod {pod.qualified_name} has no scheduled replacement yet"
        return None

    def _is_newly_rejected(self, pod: Pod) -> bool:
        return pod.is_unschedulable and pod.uid not in self._unrelated

    def _watched_pods(self) -> list[Pod]:
        return [pod for pod in active_pods(self._api) if _needs_node_now(pod, self._removal)]

    def _error(self, reason: str, shortage: Shortage | None = None) -> NoRoomError:
        name = self._node.name
        if self._node.is_cordoned_by_oxide:
            outcome = "The node is put back in service"
        else:
            outcome = f"To put the node back in service, run `kubectl uncordon {name}`"
        # The pods would otherwise move to the next node that leaves.
        all_leaving = self._forecast.removal({name, *self._forecast.change.leaving})
        return NoRoomError(f"{reason}. {outcome}. {advice.room_advice(all_leaving, shortage)}")


def warn_of_stranded_replicas(api: KubernetesApi, removal: Removal, urn: str | None) -> None:
    """
    Look again once the Node objects are deleted, and warn of replicas that still have no node.

    Until then, a spread constraint counts the cordoned nodes, so its rejection proves nothing.
    """
    moved = [move.pod for move in removal.moves if move.pod.namespace != _SYSTEM_NAMESPACE]
    controllers = {pod.controller_uid for pod in moved if _needs_node_now(pod, removal)}
    stranded: list[Pod] = []

    def are_placed() -> bool:
        stranded[:] = [
            pod
            for pod in unschedulable_pods(api)
            if pod.controller_uid in controllers
            and not removal.destinations.verdict(pod).can_get_new_node
        ]
        if stranded:
            log_progress(urn, f"waiting for a node to accept {described(stranded)}")
        return not stranded

    # The removal is done, so neither an outage of the API nor Ctrl-C may fail it.
    with suppress(OxideError):
        if controllers and not comes_true(are_placed, refusals.PLACE_TIMEOUT):
            for pod in {pod.controller_uid: pod for pod in stranded}.values():
                log_warning(
                    urn,
                    f"Without {listed([*removal.nodes])}, no node accepts {described([pod])}. If "
                    "that lasts after the update, its PDB can block every drain. To fix it, "
                    f"{advice.rejection_fix(pod)}",
                )


def _needs_node_now(pod: Pod, removal: Removal) -> bool:
    if not (pod.controller_uid and pod.is_evictable) or pod.is_expendable:
        return False
    return not removal.destinations.verdict(pod).can_wait


def _by_controller(pods: Iterable[Pod]) -> Counter[str]:
    return Counter(pod.controller_uid for pod in pods)


def _scheduled(pods: Iterable[Pod]) -> Counter[str]:
    return _by_controller(pod for pod in pods if pod.node_name)


def _may_wait(pod: Pod) -> bool:
    """
    Return whether a replica is expected to be Pending until the update ends.

    A spread constraint counts the cordoned node until it is deleted.
    """
    return pod.namespace == _SYSTEM_NAMESPACE or pod.is_held_by_spread
