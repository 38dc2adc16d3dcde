"""
Add up CPU and memory requests, to find the pods for which other nodes certainly have no room.

Every doubt counts as room, because only the scheduler can tell that a pod fits.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from itertools import filterfalse
from typing import Any, Final

from oxide_components.common.formats.quantities import amount
from oxide_components.errors import listed

from .api import KubernetesApi
from .objects import KubeNode, qualified_name
from .scheduling import Pod

_UNITS: Final = {"memory": "Mi", "cpu": "m"}
"""The resources that are compared, each with its unit in messages."""

_UNFINISHED: Final = "/api/v1/pods?fieldSelector=status.phase!%3DSucceeded,status.phase!%3DFailed"

Shares = Mapping[str, Mapping[str, Decimal]]
"""The factor by which a node's resource will change, by the names of node and resource."""


@dataclass(frozen=True)
class Move:
    """A pod that has to leave its node, and the names of all nodes that could accept it."""

    pod: Pod
    nodes: frozenset[str]


def shortage_reason(
    api: KubernetesApi, moves: Iterable[Move], resized: Shares | None = None
) -> str | None:
    """Name a pod, or several together, that request more than is free on their nodes."""
    moves = [move for move in moves if _has_requests(move.pod) and not is_expendable(move.pod)]
    if not moves:
        return None
    nodes = {node.name: node for node in api.list_nodes()}
    moving = {qualified_name(move.pod) for move in moves}
    residents = [pod for pod in active_pods(api) if qualified_name(pod) not in moving]
    free = _FreeRoom(nodes, filterfalse(_belongs_to_job, residents), resized or {})
    reasons = (
        free.shortage_reason(pods, names, resource)
        for pods, names in _competitors(moves)
        for resource in _UNITS
    )
    return next(filter(None, reasons), None)


def active_pods(api: KubernetesApi) -> list[dict[str, Any]]:
    """Return the pods of all namespaces that are neither finished nor terminating."""
    return [pod for pod in api.items(_UNFINISHED) if "deletionTimestamp" not in pod["metadata"]]


def is_expendable(pod: Pod) -> bool:
    """Return whether the pod gives way to ordinary pods, as a placeholder for spare room does."""
    return _priority(pod) < 0


class _FreeRoom:
    def __init__(self, nodes: Mapping[str, KubeNode], pods: Iterable[Pod], resized: Shares) -> None:
        self._nodes = nodes
        self._resized = resized
        self._pods: dict[str, list[Pod]] = {}
        for pod in pods:
            self._pods.setdefault(pod["spec"].get("nodeName", ""), []).append(pod)

    def shortage_reason(
        self, pods: Sequence[Pod], names: frozenset[str], resource: str
    ) -> str | None:
        priority = min(map(_priority, pods))
        free = [self._free(name, resource, priority) for name in names]
        # One pod cannot be split between nodes.
        room = max(free) if len(pods) == 1 else sum(free, Decimal())
        requests = {qualified_name(pod): _request(pod, resource) for pod in pods}
        needed = sum(requests.values(), Decimal())
        if needed <= room:
            return None
        largest = sorted(filter(requests.get, requests), key=lambda name: -requests[name])
        extent = "at most" if len(pods) == 1 else "in total"
        return (
            f"{_text(needed, resource)} of {resource} is requested by pod {listed(largest)}, "
            f"but {extent} {_text(room, resource)} is free on {listed(sorted(names))}"
        )

    def _free(self, name: str, resource: str, priority: int) -> Decimal:
        """The scheduler preempts the pods of a lower priority."""
        node = self._nodes.get(name)
        if node is None or resource not in node.allocatable:
            return Decimal("Infinity")
        staying = [pod for pod in self._pods.get(name, ()) if _priority(pod) >= priority]
        used = sum(_request(pod, resource) for pod in staying)
        share = self._resized.get(name, {}).get(resource, 1)
        return max(amount(node.allocatable[resource]) * share - used, Decimal())


def _competitors(moves: Sequence[Move]) -> Iterator[tuple[list[Pod], frozenset[str]]]:
    """Yield all pods that depend on the same nodes, and then each pod alone."""
    for nodes in dict.fromkeys(move.nodes for move in moves):
        yield [move.pod for move in moves if move.nodes <= nodes], nodes
    for move in moves:
        yield [move.pod], move.nodes


def _request(pod: Pod, resource: str) -> Decimal:
    """Return the least that the scheduler reserves for the pod."""

    def request_of(part: Mapping[str, Any]) -> Decimal:
        requests = (part.get("resources") or {}).get("requests") or {}
        return amount(requests.get(resource, "0"))

    spec = pod.get("spec", {})
    initial = spec.get("initContainers") or ()
    sidecars = [container for container in initial if container.get("restartPolicy") == "Always"]
    running = sum(map(request_of, [*spec.get("containers", ()), *sidecars]), Decimal())
    return max(running, request_of(spec), *map(request_of, initial))


def _has_requests(pod: Pod) -> bool:
    return any(_request(pod, resource) for resource in _UNITS)


def _priority(pod: Pod) -> int:
    return int(pod.get("spec", {}).get("priority") or 0)


def _belongs_to_job(pod: Pod) -> bool:
    """Such a pod can finish, and free its room, at any time."""
    return any(owner["kind"] == "Job" for owner in pod["metadata"].get("ownerReferences") or ())


def _text(quantity: Decimal, resource: str) -> str:
    unit = _UNITS[resource]
    return f"{quantity / amount(f'1{unit}'):.0f}{unit}"
