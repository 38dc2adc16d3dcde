"""
Decides when a scale-down, or a smaller server type, lacks room.

Room is lacking if the pods that must move request more memory, CPU or Hetzner volumes than is free
on the nodes that accept them (`destinations`). That is checked for all pods that depend on the same
nodes, and for each pod alone.

Only the scheduler can tell that a pod fits, so every doubt counts as room:

- A pod needs no room if it has no controller or a negative priority, if its node is down, or if a
  node that does not exist yet accepts it, such as one that the autoscaler can add.
- A pod that can use room that the run adds later only waits.
- Pods of Jobs, and pods that the scheduler would preempt, leave their room free.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from enum import StrEnum
from functools import cache
from typing import Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import active_pods
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.volumes import PersistentVolume
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER
from oxide_components.common.formats.quantities import amount
from oxide_components.common.grouping import grouped

from .forecast import Drain, Move, Removal, Restart

VOLUMES_PER_SERVER: Final = 16
"""Hetzner attaches no more, and its CSI driver tells the scheduler so."""


class Resource(StrEnum):
    MEMORY = "memory"
    CPU = "cpu"
    VOLUMES = "volumes"


type _Requests = Mapping[Resource, Decimal]
type _Nodes = frozenset[str]


@dataclass(frozen=True, kw_only=True)
class Shortage:
    """Pods that request more of a resource than is free on the nodes that accept them."""

    resource: Resource
    pods: Sequence[str]
    """The largest request first."""
    needed: Decimal
    free: Decimal
    """For one pod, the most on one node. For several, the total."""
    is_total: bool
    nodes: Sequence[str]


def removal_shortage(api: KubernetesApi, removal: Removal) -> Shortage | None:
    """Return the shortage that forbids the removal."""
    moves = [move for move in _certain_moves(removal) if not move.verdict.can_wait]
    return _shortage(api, removal, moves)


def passing_shortage(api: KubernetesApi, removal: Removal) -> Shortage | None:
    """Return the shortage that keeps pods Pending until the run has added room."""
    moves = _certain_moves(removal)
    has_waiting_pod = any(move.verdict.can_wait and move.verdict.nodes for move in moves)
    return _shortage(api, removal, moves) if has_waiting_pod else None


def resize_shortage(
    api: KubernetesApi, restart: Restart, shares: Mapping[Resource, Decimal]
) -> Shortage | None:
    """Return the shortage if the node comes back with these shares of its resources."""
    return _shortage(api, restart, _certain_moves(restart), dict.fromkeys(restart.nodes, shares))


def _certain_moves(drain: Drain) -> list[Move]:
    broken = drain.broken
    return [
        move
        for move in drain.moves
        if move.verdict.nodes is not None
        and move.pod.controller
        and not (move.pod.is_expendable or move.node in broken)
    ]


def _shortage(
    api: KubernetesApi,
    drain: Drain,
    moves: Sequence[Move],
    returning: Mapping[str, _Requests] = frozendict(),
) -> Shortage | None:
    volumes = drain.destinations.volumes
    requests = _requests([move.pod for move in moves], volumes)
    by_nodes = defaultdict[_Nodes, list[Pod]](list)
    for move in moves:
        if any(requests[move.pod.qualified_name].values()):
            by_nodes[move.verdict.nodes or frozenset()].append(move.pod)
    # A pod without any node is reported as unschedulable instead.
    groups = {
        nodes.union(returning): pods for nodes, pods in by_nodes.items() if nodes or returning
    }
    if not groups:
        return None
    room = _FreeRoom(api, requests.keys(), volumes, returning)
    for pods, nodes in _competitors(groups):
        priority = min(pod.priority for pod in pods)
        for resource in Resource:
            amounts = {pod.qualified_name: requests[pod.qualified_name][resource] for pod in pods}
            needed = sum(amounts.values(), Decimal())
            largest, total = room.on_nodes(nodes, resource, priority)
            # One pod cannot be split between nodes.
            free = total if len(pods) > 1 else largest
            if needed > free:
                return Shortage(
                    resource=resource,
                    pods=sorted(filter(amounts.get, amounts), key=lambda name: -amounts[name]),
                    needed=needed,
                    free=free,
                    is_total=len(pods) > 1,
                    nodes=sorted(nodes),
                )
    return None


def _competitors(groups: Mapping[_Nodes, list[Pod]]) -> Iterator[tuple[list[Pod], _Nodes]]:
    """Yield all pods that depend on the same nodes, and then each pod alone."""
    for nodes in groups:
        yield [*pods for subset, pods in groups.items() if subset <= nodes], nodes
    for nodes, pods in groups.items():
        yield from (([pod], nodes) for pod in pods)


class _FreeRoom:
    """What the pods that do not move leave free. Each sum is computed once."""

    def __init__(
        self,
        api: KubernetesApi,
        moving: Collection[str],
        volumes: Mapping[str, PersistentVolume],
        shares: Mapping[str, _Requests],
    ) -> None:
        self._nodes = {node.name: node for node in api.list_nodes()}
        self._shares = shares
        residents = [
            pod
            for pod in active_pods(api)
            if pod.qualified_name not in moving and not pod.has_owner("Job")
        ]
        self._requests = _requests(residents, volumes)
        self._residents = grouped(residents, lambda pod: pod.node_name)
        self.on_nodes = cache(self._on_nodes)
        self._on_node = cache(self._free)

    def _on_nodes(
        self, names: _Nodes, resource: Resource, priority: int
    ) -> tuple[Decimal, Decimal]:
        """Return the most that is free on one of the nodes, and the total."""
        free = [self._on_node(name, resource, priority) for name in names]
        return max(free), sum(free, Decimal())

    def _free(self, name: str, resource: Resource, priority: int) -> Decimal:
        node = self._nodes.get(name)
        limits = {**node.allocatable, Resource.VOLUMES: str(VOLUMES_PER_SERVER)} if node else {}
        if resource not in limits:
            return Decimal("Infinity")
        staying = [pod for pod in self._residents.get(name, ()) if pod.priority >= priority]
        used = sum(self._requests[pod.qualified_name][resource] for pod in staying)
        share = self._shares.get(name, {}).get(resource, 1)
        return max(amount(limits[resource]) * share - used, Decimal())


def _requests(pods: Sequence[Pod], volumes: Mapping[str, PersistentVolume]) -> dict[str, _Requests]:
    """Return what each pod requests, by its name. A shared volume counts for one pod."""
    users = {
        claim: pod.qualified_name
        for pod in pods
        for claim in pod.claims | pod.ephemeral_claims
        if claim in volumes and volumes[claim].driver == CSI_DRIVER
    }
    attached = Counter(users.values())
    return {
        pod.qualified_name: {
            Resource.MEMORY: pod.request(Resource.MEMORY),
            Resource.CPU: pod.request(Resource.CPU),
            Resource.VOLUMES: Decimal(attached[pod.qualified_name]),
        }
        for pod in pods
    }
