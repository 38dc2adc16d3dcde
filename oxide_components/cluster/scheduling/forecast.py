"""
Predicts what the restart or the removal of nodes does to their pods and volumes.

The preview, the update and the commands all ask `Forecast`. Its answers are data, which `advice`
puts into words. It reports only what is certain, and `room_watch` finds the rest during the drain.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.autoscaler import node_groups
from oxide_components.clients.kubernetes.drain import pods_on
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.scheduling import HOST, LOCATION, Place
from oxide_components.cluster.storage.local_data import (
    ConfigReader,
    LocalData,
    LocalDisk,
    bound_volumes,
    local_data,
)
from oxide_components.common.facts.kubernetes_labels import CONTROL_PLANE
from oxide_components.common.facts.naming import (
    CONTROL_PLANE_POOL,
    NODE_GROUP_LABEL,
    POOL_NODE_LABEL,
)
from oxide_components.common.facts.nodes import PlannedNode

from .destinations import Answer, Destinations, Verdict
from .separation import Separation, separation_of


@dataclass(frozen=True, kw_only=True)
class Change:
    """The other nodes that the run adds, removes or keeps."""

    coming: Sequence[Place] = ()
    """
    Nodes that the run creates before the drain. An entry that has the cluster autoscaler's node
    group label represents all future nodes of that group.
    """
    leaving: Collection[str] = ()
    """Names of the nodes that the run removes, and that pods therefore cannot move to."""
    ended_groups: Collection[str] = ()
    """Node groups of the cluster autoscaler that are removed with all their nodes."""
    staying: Sequence[PlannedNode] = ()
    """Nodes that remain. One without a Node object counts as temporarily unavailable."""
    later: Sequence[Place] = ()
    """Workers and autoscaled pools that the run creates, but only after the removal."""


NO_CHANGE: Final = Change()


@dataclass(frozen=True)
class Move:
    """A pod that has to leave its node, and where it can go."""

    pod: Pod
    node: str
    verdict: Verdict


@dataclass(frozen=True, kw_only=True)
class Drain:
    """What the drain of some nodes does to their pods. Without arguments, it evicts them all."""

    nodes: Mapping[str, KubeNode | None] = frozendict()
    """The Node object of each drained node, if it has one."""
    moves: Sequence[Move] = ()
    lone_pods: Sequence[Pod] = ()
    """The pods that have no controller, and so are not recreated."""
    destinations: Destinations = field(default_factory=Destinations)

    def moves_with(self, answer: Answer) -> list[Move]:
        return [move for move in self.moves if move.verdict.answer is answer]

    @property
    def broken(self) -> set[str]:
        """The nodes whose pods are down already."""
        return {name for name, node in self.nodes.items() if _is_broken(node)}

    @cached_property
    def staying(self) -> list[str]:
        """The names of the pods that the drain skips. They stop when their node shuts down."""
        return [move.pod.qualified_name for move in self.moves if move.verdict.stays]

    def stays(self, pod: Pod) -> bool:
        return pod.qualified_name in self.staying

    def has_no_other_node(self, pod: Pod) -> bool:
        stranded = (move.pod for move in self.moves if move.verdict.answer is not Answer.YES)
        return self.stays(pod) or any(
            pod.qualified_name == each.qualified_name for each in stranded
        )


@dataclass(frozen=True, kw_only=True)
class Restart(Drain):
    """A node comes back with its disk. Pods without a controller are not evicted."""

    separations: Sequence[Separation]
    """The pods that the drain would move away from their data."""

    @property
    def interrupted(self) -> list[Move]:
        """The pods that are down until the node is back."""
        return [move for move in self.moves if move.verdict.stays or move.verdict.unmet]


@dataclass(frozen=True, kw_only=True)
class Removal(Drain):
    """Nodes leave for good, or their disks are erased."""

    local_data: LocalData
    homeless: Sequence[Move] = ()
    """The pods that no node could run afterwards."""
    unattachable_claims: Sequence[str] = ()
    """The other PVCs whose volumes survive, but cannot be attached to any remaining node."""
    awaits_control_planes: bool = False
    """Whether the settings keep no worker, but those of a pool with `join` remain."""


@dataclass(frozen=True)
class Forecast:
    """Each question reads the cluster again."""

    api: KubernetesApi
    change: Change = NO_CHANGE
    config_of: ConfigReader | None = None
    """Shows which user volumes are on Hetzner volumes. Without it, all count as local."""
    looks_once: bool = False
    """Set if the caller does not wait. A node that has just returned then counts as available."""

    def restart(self, name: str) -> Restart:
        nodes = {node.name: node for node in self.api.list_nodes()}
        destinations = self._destinations(nodes, self._remaining(nodes, [name]))
        disk = self._disk(name, nodes.get(name))
        pods = [pod for pod in disk.moving_pods if pod.controller]
        moves = [Move(pod, name, destinations.verdict(pod)) for pod in pods]
        if _is_broken(disk.node):
            moves = [*map(_without_waiting, moves)]
            separations = []
        else:
            volumes = destinations.volumes
            separations = [
                separation_of(self.api, move.pod, disk, volumes, move.verdict.targets)
                for move in moves
            ]
        return Restart(
            nodes={name: disk.node},
            moves=moves,
            lone_pods=[pod for pod in disk.moving_pods if not pod.controller],
            destinations=destinations,
            separations=[*filter(None, separations)],
        )

    def removal(self, names: Collection[str]) -> Removal:
        nodes = {node.name: node for node in self.api.list_nodes()}
        names = sorted({*names, *self._nodes_of_ended_groups(nodes)})
        remaining = self._remaining(nodes, names)
        destinations = self._destinations(nodes, remaining)
        disks = [self._disk(name, nodes.get(name)) for name in names]
        gone = [disk.place for disk in disks]
        keeps_worker = any(map(_is_fixed_worker, remaining))
        has_closed_control_plane = any(place.has_taint(CONTROL_PLANE) for place in remaining)
        may_open = has_closed_control_plane and any(map(_is_fixed_worker, gone))
        destinations = replace(
            destinations,
            others=[*destinations.others, *_not_located(remaining, gone)],
            opens_control_planes=may_open and not keeps_worker,
        )
        moves = [
            Move(pod, disk.name, destinations.verdict(pod))
            for disk in disks
            for pod in disk.moving_pods
        ]
        lone_pods = [move.pod for move in moves if not move.pod.controller]
        # A pod without a controller is not recreated, so it normally needs no other node. It blocks
        # a removal only if the nodes that fit it are all unavailable.
        moves = [
            move for move in moves if move.pod.controller or move.verdict.answer is Answer.NOT_NOW
        ]
        never = [move for move in moves if move.verdict.answer is Answer.NEVER]
        data = local_data(self.api, disks, destinations.volumes, remaining)
        reported = {*data.claims}.union(*(move.pod.claims for move in never if move.verdict.unmet))
        return Removal(
            nodes={disk.name: disk.node for disk in disks},
            moves=moves,
            lone_pods=lone_pods,
            destinations=destinations,
            local_data=data,
            # If no workers remain, ignore pods that only taints keep off the other nodes: this run
            # makes the control planes schedulable.
            homeless=[move for move in never if move.verdict.unmet or keeps_worker],
            unattachable_claims=sorted(_unattachable(destinations, gone) - reported),
            awaits_control_planes=may_open and keeps_worker and _keeps_no_worker(self.change),
        )

    def destinations(self) -> Destinations:
        """Return where a pod can go that has no node."""
        nodes = {node.name: node for node in self.api.list_nodes()}
        return self._destinations(nodes, self._remaining(nodes, ()))

    def _disk(self, name: str, node: KubeNode | None) -> LocalDisk:
        place = Place.of(node) if node else Place(labels={HOST: name})
        pods = pods_on(self.api, name)
        return LocalDisk(name=name, place=place, node=node, pods=pods, config_of=self.config_of)

    def _nodes_of_ended_groups(self, nodes: Mapping[str, KubeNode]) -> set[str]:
        groups = self.change.ended_groups
        ended = {name for name in nodes if nodes[name].labels.get(NODE_GROUP_LABEL) in groups}
        return ended.difference(self.change.leaving)

    def _remaining(self, nodes: Mapping[str, KubeNode], drained: Iterable[str]) -> list[Place]:
        place_of = Place.settled if self.looks_once else Place.of
        excluded = {*drained, *self.change.leaving}
        return [place_of(node) for name, node in nodes.items() if name not in excluded]

    def _destinations(self, nodes: Mapping[str, KubeNode], remaining: list[Place]) -> Destinations:
        change = self.change
        coming = [place for place in change.coming if place.name not in nodes]
        # The name of the group of a fallback server type starts with that of the pool's own group.
        changed = {*change.ended_groups, *(place.labels.get(NODE_GROUP_LABEL) for place in coming)}
        prefixes = tuple(f"{name}-" for name in changed if name)
        groups = [
            group for group in node_groups(self.api) if not f"{group.name}-".startswith(prefixes)
        ]
        sizes = Counter(node.labels.get(NODE_GROUP_LABEL) for node in nodes.values())
        return Destinations(
            others=[*remaining, *coming, *_not_joined(change.staying, nodes)],
            scalable=[group.new_node for group in groups],
            growing=[group.new_node for group in groups if sizes[group.name] < group.most],
            later=change.later,
            volumes=bound_volumes(self.api),
        )


def _is_broken(node: KubeNode | None) -> bool:
    return node is None or not node.is_ready or node.no_network_reason is not None


def _without_waiting(move: Move) -> Move:
    """The pods of a broken node are down already, and its restart may bring them back."""
    if move.verdict.answer is not Answer.NOT_NOW:
        return move
    return replace(move, verdict=replace(move.verdict, answer=Answer.NEVER, stays=True))


def _is_fixed_worker(place: Place) -> bool:
    pool = place.labels.get(POOL_NODE_LABEL, CONTROL_PLANE_POOL)
    return pool != CONTROL_PLANE_POOL and NODE_GROUP_LABEL not in place.labels


def _keeps_no_worker(change: Change) -> bool:
    """Only the change of a cluster's own settings lists control planes."""
    return {node.pool for node in change.staying} == {CONTROL_PLANE_POOL} and not change.coming


def _not_joined(expected: Iterable[PlannedNode], nodes: Collection[str]) -> list[Place]:
    """
    Return a `Place`, marked as unavailable, for each expected worker that has no Node object.

    Control planes are left out, because their taints keep ordinary pods off them.
    """
    return [
        replace(Place.planned(node.location, node.pool, node.name), problem="is not in the cluster")
        for node in expected
        if node.name not in nodes and node.pool != CONTROL_PLANE_POOL
    ]


def _not_located(places: Iterable[Place], gone: Iterable[Place]) -> list[Place]:
    """
    Return a `Place`, marked as unavailable, for each new node that has no location label yet.

    Such a `Place` matches any location. A pod that requires a location therefore counts as waiting
    for that node, rather than as unschedulable.
    """
    if not any(LOCATION in place.labels for place in gone):
        return []
    return [
        replace(place, is_planned=True, problem="has not reported its location")
        for place in places
        if LOCATION not in place.labels
    ]


def _unattachable(destinations: Destinations, gone: Sequence[Place]) -> set[str]:
    """Return the PVCs whose volumes only nodes in `gone` can attach."""
    places = [*destinations.others, *destinations.scalable]
    volumes = destinations.volumes
    affinities = {repr(volume.node_terms): volume.node_terms for volume in volumes.values()}
    lost = {
        key
        for key, terms in affinities.items()
        if any(place.suits(terms) for place in gone)
        and not any(place.suits(terms) for place in places)
    }
    return {claim for claim, volume in volumes.items() if repr(volume.node_terms) in lost}
