"""
Predict whether the pods of nodes that are removed or restarted can run on other nodes.

For each pod, there are three possible results (`Answer`): it can be rescheduled now, it can be
rescheduled once an unavailable node is back, or it fits on no other node. CPU and memory are
checked separately, for all pods together.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from functools import partial
from typing import Any, Final

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.capacity import Move, shortage_reason
from oxide_components.clients.kubernetes.drain import has_controller, is_evictable, pods_on
from oxide_components.clients.kubernetes.objects import (
    KubeNode,
    claims_of,
    qualified_name,
)
from oxide_components.clients.kubernetes.scheduling import (
    HOST,
    LOCATION,
    Place,
    Pod,
    Terms,
    names_its_node,
    selector_terms,
    terms_text,
    volume_terms,
)
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER
from oxide_components.cluster.storage.local_data import Claim, ConfigReader, LocalDisk
from oxide_components.common.facts import kubernetes_labels
from oxide_components.common.facts.naming import (
    CLUSTER_AUTOSCALER,
    CONTROL_PLANE_POOL,
    NODE_GROUP_LABEL,
    POOL_NODE_LABEL,
)
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.common.process.progress import comes_true, log_progress
from oxide_components.errors import UntouchedError, listed

from .separation import Separation, separation_of, separation_reason

PLACE_TIMEOUT = 60.0
"""
Seconds to wait before removing a node if its pods fit only on nodes that are currently unavailable.
"""

_AUTOSCALER: Final = (
    "/apis/apps/v1/namespaces/kube-system/deployments"
    f"?fieldSelector=metadata.name%3D{CLUSTER_AUTOSCALER}"
)


class LeftBehindError(UntouchedError):
    """
    Some nodes cannot be removed or restarted, because their pods could not be rescheduled or data
    on their local volumes would be lost.
    """


class Answer(Enum):
    """Whether a pod can be rescheduled on another node."""

    YES = auto()
    NOT_NOW = auto()
    """
    The pod fits on other nodes, but each of these is cordoned, is not Ready, or has not joined the
    cluster yet.
    """
    NEVER = auto()
    """The pod fits on no other node, even if all nodes are healthy."""


@dataclass(frozen=True, kw_only=True)
class Verdict:
    """Whether one pod can be rescheduled, and if not, why."""

    pod: str
    node: str
    answer: Answer
    needs: str = ""
    """
    A description of the pod's node selectors and volume requirements that no other node meets.

    It is set only if `answer` is NEVER. It is empty if the pod fits no other node only because of
    their taints.
    """
    blocked_by: Mapping[str, str] = field(default_factory=dict)
    """
    Maps the name of each node that fits the pod to the reason why that node is unavailable. Set if
    `answer` is NOT_NOW.
    """
    stays: bool = False
    """
    Whether a drain should skip this pod, because no other node can run it.

    If the pod were evicted, its replacement would stay pending, and its PDB could block the drain
    forever.
    """

    move: Move | None = None
    """The pod and the nodes that accept it, unless a node that does not exist yet may do so."""
    targets: Sequence[Place] = ()
    """The other nodes, existing or planned, on which the pod's replacement is known to fit."""

    def __str__(self) -> str:
        if self.answer is not Answer.NEVER or self.blocked_by:
            return f"pod {self.pod}"
        needs = self.needs or "every other node has a taint that it does not tolerate"
        return f"pod {self.pod} ({needs})"


@dataclass(frozen=True, kw_only=True)
class Placement:
    """The predicted effect of removing or restarting some nodes on their pods and volumes."""

    verdicts: Sequence[Verdict] = ()
    lone_pods: Sequence[str] = ()
    """Names of the pods that have no controller, and so are not recreated after an eviction."""
    erased: Mapping[Claim, str] = field(default_factory=dict)
    """
    The PVCs whose data would be lost, because it is on the local disk of a node to be removed. Maps
    each PVC to the name of that node.
    """
    erased_paths: Mapping[str, str] = field(default_factory=dict)
    """The same for `hostPath` volumes. Maps a description of each to the name of its node."""
    movable_claims: Collection[Claim] = ()
    """The PVCs whose pods can start on another node. A drain alone releases such a volume."""
    separations: Sequence[Separation] = ()
    """The pods that the drain before a restart would move away from their data."""
    unregistered: Collection[str] = ()
    """Names of the nodes that have no Node object, which `kubectl drain` rejects."""
    not_ready: Collection[str] = ()
    """Those of `nodes` that have a Node object, but are not Ready."""
    cordoned: Collection[str] = ()
    """Names of the other nodes that are Ready, but cordoned."""
    maybe_local: Sequence[str] = ()
    """
    Names of the other PVCs of CSI drivers that are not Hetzner's. Replicated storage such as
    Longhorn keeps its data on the nodes' disks, and its volumes do not show on which. Also the
    local PVCs that match these nodes, but are in use on others.
    """
    claims: Sequence[str] = ()
    """
    Names of the PVCs whose volumes survive the removal of the nodes, but cannot be attached to any
    remaining node.

    A PVC is left out if `verdicts` already reports its pod as unschedulable.
    """
    has_other_workers: bool = False
    """
    Whether the cluster still has a worker in a fixed-size (not autoscaled) pool once the nodes are
    removed. If it has none, Oxide allows ordinary pods to run on the control planes.
    """
    nodes: Sequence[str] = ()
    """Names of the nodes that are removed or restarted."""
    broken: Collection[str] = ()
    """Those of `nodes` whose pods are down already."""
    can_grow: bool = False
    """Whether the cluster autoscaler can add a node."""
    opens_control_planes: bool = False
    """Whether the control planes become schedulable afterwards, because the last workers go."""
    later: Sequence[Place] = ()
    """Workers and autoscaled pools that the run creates after the removal."""
    affinity: Mapping[Claim, Terms] = field(default_factory=dict)
    """The node affinity of each PVC's volume."""

    def pods(self, answer: Answer) -> list[Verdict]:
        return [verdict for verdict in self.verdicts if verdict.answer is answer]

    @property
    def local_data(self) -> dict[str, str]:
        """Maps a description of each volume that a removal would erase to the name of its node."""
        claims = {f"PVC {'/'.join(claim)}": node for claim, node in self.erased.items()}
        return {**claims, **self.erased_paths}

    @property
    def staying(self) -> list[str]:
        """
        Names of the pods that a drain should skip because no other node can run them. They stop
        when their node shuts down.
        """
        return [verdict.pod for verdict in self.verdicts if verdict.stays]

    def stays(self, pod: Pod) -> bool:
        return qualified_name(pod) in self.staying

    def has_no_other_node(self, pod: Pod) -> bool:
        stranded = [verdict.pod for verdict in self.verdicts if verdict.answer is not Answer.YES]
        return self.stays(pod) or qualified_name(pod) in stranded

    def not_now_reason(self) -> str | None:
        """
        Return an error message if some pods fit only on nodes that are currently unavailable,
        otherwise None.
        """
        if not (pods := self.pods(Answer.NOT_NOW)):
            return None
        problems = {
            name: text for verdict in pods for name, text in sorted(verdict.blocked_by.items())
        }
        cordoned = " ".join(name for name in problems if name in self.cordoned)
        fix = (
            f"Run `kubectl uncordon {cordoned}`"
            if cordoned
            else "Repair or replace one of these nodes"
        )
        return (
            f"No other node can run {listed([*map(str, pods)])} (now on "
            f"{listed(_nodes_of(pods))}), because "
            f"{listed([f'{name} {text}' for name, text in problems.items()])}. {fix} first. "
            f"{self.let_wait(pods)}"
        )

    def never_reason(self) -> str | None:
        """
        Return an error message if removing the nodes would erase data on local volumes, or if some
        of their pods fit on no other node. Otherwise return None.
        """
        if self.local_data:
            return self.erased_reason()
        # If no workers remain, ignore pods that only taints keep off the other nodes: this run
        # makes the control planes schedulable.
        pods = [
            verdict
            for verdict in self.pods(Answer.NEVER)
            if verdict.needs or self.has_other_workers
        ]
        if not pods:
            return None
        return (
            f"No node could run {listed([*map(str, pods)])} after removing "
            f"{listed(_nodes_of(pods))}. Keep a pool that fits, or move the workload first "
            f"(docs/scaling.md, Moving a pool). {self.let_wait(pods)}"
        )

    @property
    def moves(self) -> list[Move]:
        running = [verdict for verdict in self.verdicts if verdict.node not in self.broken]
        return [verdict.move for verdict in running if verdict.move]

    def can_wait(self, pod: Pod) -> bool:
        """Return whether the room that comes after the removal may accept the pod."""
        constraints = _constraints(pod, self.affinity)
        return self.opens_control_planes or any(
            place.is_tolerated_by(pod) and _fits(constraints, place) for place in self.later
        )

    def delay_reason(self, api: KubernetesApi) -> str | None:
        """Name the pods that lack room until the run has added some."""
        moves = [move for move in self.moves if move.nodes]
        has_waiting_pod = any(self.can_wait(move.pod) for move in moves)
        return shortage_reason(api, moves) if has_waiting_pod else None

    def shortage_reason(self, api: KubernetesApi) -> str | None:
        """Name the pods that cannot wait, and for which the other nodes certainly lack room."""
        moves = [move for move in self.moves if move.nodes and not self.can_wait(move.pod)]
        return shortage_reason(api, moves)

    def no_room_reason(self, api: KubernetesApi) -> str | None:
        """Return an error message if a lack of CPU or memory forbids the removal."""
        if not (shortage := self.shortage_reason(api)):
            return None
        return (
            f"The other nodes have no room for the pods of {listed(self.nodes)}: {shortage}. "
            f"{self.room_advice()}"
        )

    def room_advice(self, alternative: str = "Keep the nodes") -> str:
        registered = [node for node in self.nodes if node not in self.unregistered]
        fix = "add a worker, or lower the pods' requests or replicas"
        if self.cordoned:
            fix = f"run `kubectl uncordon {' '.join(sorted(self.cordoned))}`, {fix}"
        return (
            f"{alternative}, or make room first: {fix}. If your program declares these pods, "
            f"change them in an earlier update. {self._let_wait_on(registered)}"
        )

    def erased_reason(self) -> str | None:
        """Return an error message if a removal would erase local volumes, else None."""
        if not self.local_data:
            return None
        nodes = sorted({*self.local_data.values()})
        return (
            f"The data of {listed([*self.local_data])} would be erased: it is on the local disk of "
            f"{listed(nodes)}, regardless of any reclaim policy. To keep the data, keep the node "
            f"or copy the data elsewhere. To discard it, run {self.release_commands()}"
        )

    def separation_reason(self, stays: Callable[[Pod], bool] = lambda _pod: False) -> str | None:
        """Return an error message if the drain would move a pod away from its data, else None."""
        if not (moved := [each for each in self.separations if not stays(each.pod)]):
            return None
        return separation_reason(listed(self.nodes), moved)

    def release_commands(self) -> str:
        """Return the commands after which the nodes have no local data."""
        nodes = sorted({*self.local_data.values()})
        steps = []
        if ready := [node for node in nodes if node not in {*self.unregistered, *self.not_ready}]:
            steps.append(self._drain_command(ready))
        # Without a kubelet, pods end only with their Node object.
        if down := [node for node in nodes if node in self.not_ready]:
            steps.append(f"`kubectl delete node {' '.join(down)}`")
        claims = [claim for claim in self.erased if claim not in self.movable_claims]
        if deletions := [f"`kubectl -n {space} delete pvc {name}`" for space, name in claims]:
            steps.append(listed(deletions))
        return ", then ".join(steps)

    def let_wait(self, pods: Sequence[Verdict]) -> str:
        """
        Return a sentence for an error message that tells users how to proceed if they accept that
        `pods` stay pending. It contains the `kubectl drain` command for these pods' nodes.
        """
        return self._let_wait_on(_nodes_of(pods))

    def _let_wait_on(self, nodes: Sequence[str]) -> str:
        command = self._drain_command(nodes)
        return f"If these pods can stay pending, drain their nodes yourself: {command}"

    def _drain_command(self, nodes: Sequence[str]) -> str:
        # Without --force, kubectl rejects a node with a pod that has no controller.
        force = " --force" if self.lone_pods else ""
        return (
            f"`kubectl drain {' '.join(nodes)} --ignore-daemonsets --delete-emptydir-data{force}`"
        )


@dataclass(frozen=True, kw_only=True)
class Change:
    """
    The nodes that the current run adds, removes or keeps. `placement` takes them into account when
    it predicts where the pods of a drained node can be rescheduled.
    """

    coming: Sequence[Place] = ()
    """
    Nodes that the run creates before the drain, and that pods can therefore move to.

    An entry that has the cluster autoscaler's node group label represents all future nodes of that
    group.
    """
    leaving: Collection[str] = ()
    """Names of further nodes that the run removes, and that pods therefore cannot move to."""
    ended_groups: Collection[str] = ()
    """Node groups of the cluster autoscaler that are removed with all their nodes."""
    staying: Sequence[PlannedNode] = ()
    """
    Nodes that are meant to remain in the cluster. If one has no Node object, it counts as
    temporarily unavailable.
    """
    later: Sequence[Place] = ()
    """Workers and autoscaled pools that the run creates, but only after the removal."""
    config_of: ConfigReader | None = None
    """Shows which user volumes are on Hetzner volumes. Without it, all count as local."""


def placement(
    api: KubernetesApi,
    names: Collection[str],
    change: Change | None = None,
    *,
    comes_back: bool = False,
    is_forecast: bool = False,
) -> Placement:
    """
    Predict whether the pods of the named nodes can be rescheduled if these nodes are removed.

    Set `comes_back` if the nodes are only restarted. Their local volumes are then not lost, and
    pods without a controller are not evicted. Set `is_forecast` if the caller looks only once,
    instead of waiting. A node that has just returned to service then counts as available.

    The prediction considers taints, node selectors, node affinity and volume affinity. For CPU
    and memory, see `Placement.shortage_reason`. It ignores all else, such as pod affinity.
    """
    change = change or Change()
    nodes = {node.name: node for node in api.list_nodes()}
    ended = [
        name
        for name, node in nodes.items()
        if node.labels.get(NODE_GROUP_LABEL) in change.ended_groups and name not in change.leaving
    ]
    gone = {
        name: Place.of(nodes[name]) if name in nodes else Place(labels={HOST: name})
        for name in sorted({*names, *ended})
    }
    place_of = Place.settled if is_forecast else Place.of
    existing = [place_of(nodes[n]) for n in nodes if n not in gone and n not in change.leaving]
    others = [*existing, *change.coming, *_not_joined(change.staying, nodes)]
    if not comes_back and any(LOCATION in place.labels for place in gone.values()):
        others += _not_located(existing)
    groups = {
        *change.ended_groups,
        *(place.labels.get(NODE_GROUP_LABEL) for place in change.coming),
    }
    scalable, growing = _autoscaled(api, groups, nodes.values())
    volumes = _bound_volumes(api)
    affinity = {claim: terms for claim in volumes if (terms := volume_terms(volumes[claim]))}

    not_ready = {name for name in gone if name in nodes and not nodes[name].is_ready}
    verdicts = []
    lone_pods = []
    erased: dict[Claim, str] = {}
    erased_paths: dict[str, str] = {}
    used_elsewhere: set[Claim] = set()
    movable_claims: set[Claim] = set()
    separations = []
    refused: set[Claim] = set()
    for name, place in gone.items():
        pods = pods_on(api, name)
        moving = [*filter(_has_to_move, pods)]
        disk = LocalDisk(place=place, node=nodes.get(name), config_of=change.config_of)
        if not comes_back:
            local = [*disk.claims(pods, volumes, existing)]
            shared = [claim for claim in local if _suits_any(existing, affinity.get(claim, ()))]
            elsewhere = {claim for claim in shared if disk.is_used_elsewhere(api, claim)}
            erased |= {claim: name for claim in local if claim not in elsewhere}
            used_elsewhere |= elsewhere
            # The pod of a DaemonSet, such as a log collector, keeps only data about its node.
            # The pods of a node that is down soon count as terminating, but their data is there.
            writers = [*filter(is_evictable, pods)] if name in not_ready else moving
            erased_paths |= dict.fromkeys(disk.host_paths(writers), name)
        for pod in moving:
            verdict = _verdict(name, pod, affinity, others, scalable, growing)
            if not has_controller(pod):
                lone_pods.append(f"pod {verdict.pod}")
                # A pod without a controller is not recreated, so it normally needs no other node.
                # It blocks a removal only if the nodes that fit it are all unavailable.
                if comes_back or verdict.answer is not Answer.NOT_NOW:
                    continue
            if comes_back and verdict.answer is Answer.NOT_NOW and _is_broken(nodes.get(name)):
                # Do not block the restart: the node's pods are already down, and the restart may
                # bring them back.
                verdict = replace(verdict, answer=Answer.NEVER, stays=True)
            verdicts.append(verdict)
            movable_claims |= claims_of(pod) if verdict.targets else set()
            targets = verdict.targets if comes_back and not _is_broken(nodes.get(name)) else ()
            separations.append(separation_of(api, pod, disk, volumes, targets))
            refused |= claims_of(pod) if verdict.needs else set()
    has_other_workers = any(map(_is_fixed_worker, existing))
    removes_last_workers = any(map(_is_fixed_worker, gone.values())) and not has_other_workers
    opens_control_planes = removes_last_workers and any(map(_is_closed_control_plane, existing))
    return Placement(
        verdicts=verdicts,
        lone_pods=lone_pods,
        erased=erased,
        erased_paths=erased_paths,
        movable_claims=movable_claims,
        separations=[*filter(None, separations)],
        unregistered=gone.keys() - nodes.keys(),
        not_ready=not_ready,
        cordoned={place.name for place in existing if place.needs_uncordon},
        maybe_local=[
            "/".join(claim)
            for claim in sorted(volumes.keys() - erased.keys())
            if claim in used_elsewhere
            or volumes[claim]["spec"].get("csi", {}).get("driver") not in (None, CSI_DRIVER)
        ],
        claims=[
            "/".join(claim)
            for claim, terms in sorted(affinity.items())
            if claim not in {*refused, *erased}
            and _suits_any(gone.values(), terms)
            and not _suits_any([*others, *scalable], terms)
        ],
        has_other_workers=has_other_workers,
        nodes=[*gone],
        broken={name for name in gone if _is_broken(nodes.get(name))},
        can_grow=bool(growing),
        opens_control_planes=opens_control_planes,
        later=change.later,
        affinity=affinity,
    )


def maybe_local_warning(claims: Sequence[str]) -> str:
    return (
        f"PVC {listed(claims)} does not use Hetzner's CSI driver, so its data may be on the disks "
        "that are erased. Check that your storage system has a copy on a node that stays"
    )


def wait_for_removal(
    api: KubernetesApi, names: Collection[str], change: Change, urn: str | None
) -> Placement:
    """Wait up to `PLACE_TIMEOUT` until the named nodes' pods can all be rescheduled.

    Raises:
        LeftBehindError: Some pods cannot be rescheduled, or local volumes would be erased.
        ApiUnavailableError: The API did not respond in that time.
    """
    pod_placement = Placement()

    def is_decided() -> bool:
        nonlocal pod_placement
        pod_placement = placement(api, names, change)
        if pod_placement.never_reason() or not (reason := pod_placement.not_now_reason()):
            return True
        log_progress(urn, reason)
        return False

    comes_true(is_decided, PLACE_TIMEOUT, silence=(ApiUnavailableError,))
    if reason := pod_placement.never_reason() or pod_placement.not_now_reason():
        raise LeftBehindError(reason)
    return pod_placement


def refuse_left_behind(
    api: KubernetesApi, names: Collection[str], change: Change, urn: str | None
) -> None:
    """
    Check that the named nodes can be removed, before any of them is changed.

    This waits up to `PLACE_TIMEOUT` until all their pods can be rescheduled. It raises an
    UntouchedError if they cannot, if local volumes would be erased, or if the Kubernetes API is
    unreachable. That error type tells the caller that nothing was changed.
    """
    try:
        pod_placement = wait_for_removal(api, names, change, urn)
        reason = pod_placement.no_room_reason(api)
    except LeftBehindError as error:
        raise LeftBehindError(f"{error}. Nothing was touched") from None
    except ApiUnavailableError as silent:
        raise UntouchedError(
            f"Cannot check with the Kubernetes API whether the pods of {listed(sorted(names))} "
            f"can be rescheduled: {silent}. Nothing was touched; run `pulumi up` again"
        ) from None
    if reason:
        raise LeftBehindError(f"{reason}. Nothing was touched")


def _verdict(
    node: str,
    pod: Pod,
    affinity: Mapping[Claim, Terms],
    others: Sequence[Place],
    scalable: Sequence[Place],
    growing: Sequence[Place],
) -> Verdict:
    """
    Decide whether one pod can be rescheduled on one of the nodes in `others` or `scalable`.

    `others` holds the cluster's other nodes, and `scalable` the nodes that the cluster autoscaler
    could create. It is not certain that the autoscaler creates a node, so `scalable` is used only
    if the pod fits no node in `others`. `growing` are those of `scalable` whose group is not full.
    """
    constraints = _constraints(pod, affinity)
    fits = partial(_fits, constraints)
    tolerated = [place for place in others if place.is_tolerated_by(pod)]
    move = _move(pod, [place for place in [*tolerated, *growing] if fits(place)])
    targets = [place for place in [*tolerated, *growing] if fits(place.as_known)]
    verdict = Verdict(
        pod=qualified_name(pod),
        node=node,
        answer=Answer.YES,
        stays=not tolerated,
        move=move,
        targets=() if names_its_node(pod) else targets,
    )
    problems = [(place.name, place.problem_for(pod)) for place in tolerated if fits(place)]
    if problems and all(problem for _, problem in problems):
        return replace(verdict, answer=Answer.NOT_NOW, blocked_by=dict(reversed(problems)))
    if problems or any(map(fits, scalable)):
        return verdict
    # If every node has a taint that the pod does not tolerate, check whether a node would fit
    # without its taints.
    places = [*(tolerated or others), *scalable]
    # List all requirements if each matches some node, but no node matches them all.
    unmet = [
        constraint
        for constraint in constraints
        if not any(place.suits(constraint[1]) for place in places)
    ] or constraints
    needs = ", ".join(f"{subject} needs {terms_text(terms)}" for subject, terms in unmet)
    return replace(verdict, answer=Answer.NEVER, needs="" if any(map(fits, places)) else needs)


def _constraints(pod: Pod, affinity: Mapping[Claim, Terms]) -> list[tuple[str, Terms]]:
    """Return what the pod and its volumes require of a node, each with a subject for messages."""
    constraints = [
        (f"PVC {claim[1]}", affinity[claim]) for claim in sorted(claims_of(pod) & affinity.keys())
    ]
    if terms := selector_terms(pod):
        constraints.append(("it", terms))
    return constraints


def _fits(constraints: Iterable[tuple[str, Terms]], place: Place) -> bool:
    return all(place.suits(terms) for _, terms in constraints)


def _suits_any(places: Iterable[Place], terms: Terms) -> bool:
    return any(place.suits(terms) for place in places)


def _move(pod: Pod, places: Sequence[Place]) -> Move | None:
    """A node that is not Ready may recover in time, so its room counts. A cordon stays."""
    names = frozenset(place.name for place in places if not place.needs_uncordon)
    is_uncertain = any(place.is_planned for place in places)
    return Move(pod, names) if has_controller(pod) and not is_uncertain else None


def _bound_volumes(api: KubernetesApi) -> dict[Claim, Any]:
    return {
        (claim["namespace"], claim["name"]): volume
        for volume in api.items("/api/v1/persistentvolumes")
        if volume.get("status", {}).get("phase") == "Bound"
        and (claim := volume["spec"].get("claimRef"))
    }


def _has_to_move(pod: Pod) -> bool:
    return is_evictable(pod) and not pod["metadata"].get("deletionTimestamp")


def _is_broken(node: KubeNode | None) -> bool:
    return node is None or not node.is_ready or node.no_network_reason is not None


def _is_fixed_worker(place: Place) -> bool:
    pool = place.labels.get(POOL_NODE_LABEL, CONTROL_PLANE_POOL)
    return pool != CONTROL_PLANE_POOL and NODE_GROUP_LABEL not in place.labels


def _is_closed_control_plane(place: Place) -> bool:
    return any(taint["key"] == kubernetes_labels.CONTROL_PLANE for taint in place.taints)


def _nodes_of(pods: Iterable[Verdict]) -> list[str]:
    return sorted({verdict.node for verdict in pods})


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


def _not_located(places: Iterable[Place]) -> list[Place]:
    """
    Return a `Place`, marked as unavailable, for each new node that has no location label yet.

    Such a `Place` matches any location. A pod that requires a location therefore counts as waiting
    for that node, rather than as unschedulable.
    """
    return [
        replace(place, is_planned=True, problem="has not reported its location")
        for place in places
        if LOCATION not in place.labels
    ]


def _autoscaled(
    api: KubernetesApi, ended: Collection[str | None], nodes: Iterable[KubeNode]
) -> tuple[list[Place], list[Place]]:
    """
    Return a `Place` for each node group of the cluster autoscaler, and for each that is not full.

    It represents the nodes that the group could add. Groups in `ended` are left out, and so are the
    groups of their fallback server types, whose names have the group's name as a prefix.
    """
    prefixes = tuple(f"{group}-" for group in ended if group)
    options = [
        word.removeprefix("--nodes=").split(":")
        for deployment in api.items(_AUTOSCALER)
        for container in deployment["spec"]["template"]["spec"]["containers"]
        for word in container.get("command") or ()
        if word.startswith("--nodes=")
    ]
    sizes = Counter(node.labels.get(NODE_GROUP_LABEL) for node in nodes)
    scalable = []
    growing = []
    for _, most, _, location, group in options:
        if not f"{group}-".startswith(prefixes):
            scalable.append(Place.planned(location))
            if sizes[group] < int(most):
                growing.append(Place.planned(location))
    return scalable, growing
