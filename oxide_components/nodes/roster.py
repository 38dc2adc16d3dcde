"""
The roster: which nodes a cluster is meant to have.

A node that it no longer lists leaves in the roster's update (`removal`), which comes before that of every server. At the end of a run that
succeeds, the engine deletes the server, because the program no longer declares it. `departures` keeps it from doing so before the node has left.
"""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Self

import pulumi

from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.progress import log_info, stop_if_interrupted
from oxide_components.engine.properties import is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, UntouchedError
from oxide_components.facts.naming import ROLE_CONTROL_PLANE, ROLE_WORKER
from oxide_components.facts.nodes import PlannedNode
from oxide_components.hetzner.api import LOOK, PATIENCE
from oxide_components.hetzner.conflicts import conflicts
from oxide_components.hetzner.deletions import deletion_refusal
from oxide_components.hetzner.project import REMOVAL_TIMEOUT, Project, remove_server

from . import departures
from .cluster_node import DrainInputs
from .foresight import foresee
from .readmission import readmit
from .removal import leaving_order, let_leave
from .roster_refusals import kind_refusal, move_refusal, quorum_refusal, taken_refusal

_STEPS = "reset, removed from Kubernetes, then its server is deleted"


@record
class RosterProps(DrainInputs):
    """The nodes of one cluster, or of a pool beside it."""

    nodes: Sequence[PlannedNode] = ()
    """All nodes of all pools."""
    taken_pools: Sequence[str] = ()
    """Names of pools that these nodes may not have, because they belong to another roster of the cluster."""
    subnet_id: str | None = None
    """The workers' subnet, for a pool that is declared separately from its cluster."""
    autoscaled_pools: Sequence[str] = ()
    """Names of the cluster's pools whose nodes come and go by themselves."""
    superseded: Sequence[PlannedNode] | None = None
    """Workers that are to leave once the others are there."""
    leaving: Sequence[PlannedNode] | None = None
    """Nodes that have left, or begun to. Their servers are deleted at the end of a run that succeeds; until then they may be wanted again."""

    @property
    def planned(self) -> Sequence[PlannedNode]:
        """All nodes; none if a preview does not know them."""
        return self.nodes if is_known(self.nodes) else ()

    @property
    def names(self) -> set[str]:
        return {node.name for node in self.planned}

    @property
    def departing(self) -> list[PlannedNode]:
        """Nodes that an earlier run has removed, and whose servers may still be there."""
        return [*(self.superseded or ()), *(self.leaving or ())]

    def project(self, patience: float = LOOK) -> Project:
        return Project.of(self.run, self.cluster_name, patience)

    def with_server(self, nodes: Sequence[PlannedNode]) -> list[PlannedNode]:
        """Those that have a server; all if Hetzner does not tell at once."""
        names = {node.name for node in nodes}
        with suppress(OxideError):
            names = self.project().with_server(names)
        return [node for node in nodes if node.name in names]

    def without_deleted(self, patience: float) -> Self:
        """The same without departing nodes whose servers are deleted."""
        if not self.departing:
            return self
        there = self.project(patience).with_server({node.name for node in self.departing})
        superseded, leaving = (
            tuple(node for node in nodes or () if node.name in there)
            for nodes in (self.superseded, self.leaving)
        )
        return replace(self, superseded=superseded, leaving=leaving)


class RosterLifeCycle(LifeCycle[RosterProps]):
    """
    Records the nodes. An update lets nodes leave that are no longer on the list, one by one.

    If the same update brings new workers, removed ones stay for now: the new ones take over first, then `oxide:ReplacedWorkers` lets
    the old ones leave.
    """

    tells_changes = True

    def check(self, olds: RosterProps | None, news: RosterProps) -> Iterable[str]:
        """Refuse what would cost the quorum or move a server, in the preview already."""
        olds = olds or RosterProps(cluster_name=news.cluster_name, run=news.run)
        before, after = olds.planned, news.planned
        # Tells that a roster takes part. In a run that leaves it out, as with --target, no node may be deleted.
        departures.block_deletion(news.run)
        refusal = (
            taken_refusal(after, news.taken_pools)
            or _project_refusal(olds, news)
            or kind_refusal(before, after, olds.autoscaled_pools, news.autoscaled_pools)
            or quorum_refusal(before, after)
            or move_refusal(_bound_to_location(olds, news), after)
            or _protection_refusal(olds, news)
            or _name_refusal(olds, news)
        )
        return [refusal] if refusal else []

    def diff(self, olds: RosterProps, news: RosterProps) -> bool:
        """A change of the nodes, or of the way to them; removed nodes are announced."""
        if not all(is_known(node.name) for node in news.planned):
            # A preview may not know the cluster's name yet, and then no node is missing.
            return True
        news.run.cluster(olds.cluster_name).staying.extend(_staying(olds, news))
        try:
            olds = _with_restarted(olds, news, LOOK)
        except OxideError:
            # Their servers stay until Hetzner shows that they are off.
            departures.block_deletion(news.run, {n.name for n in olds.leaving or ()} - news.names)
        # The engine asks in each run, also if it leaves out the update because something has failed before.
        if news.run.has_program:
            earlier = {node.name for node in olds.with_server(olds.superseded or ())}
            departures.block_deletion(news.run, (earlier | olds.names) - news.names)
        if (
            set(olds.planned) == set(news.planned)
            and olds.autoscaled_pools == news.autoscaled_pools
            and is_known(news.control_planes)
            and set(olds.control_planes) == set(news.control_planes)
            # Deleted nodes are reached with recorded credentials, so new ones have to be recorded.
            and olds.talosconfig == news.talosconfig
            and not _readmitted(olds, news)
        ):
            return False
        # If Hetzner is silent, all of them may be there.
        with suppress(OxideError):
            olds = olds.without_deleted(LOOK)
        _announce(olds, news)
        return True

    def create(self, props: RosterProps) -> RosterProps:
        """Record the nodes."""
        return replace(props, superseded=(), leaving=())

    def update(self, olds: RosterProps, news: RosterProps) -> RosterProps:
        """Let nodes leave that are no longer wanted, then record the others."""
        if refusal := quorum_refusal(olds.planned, news.planned):
            # After a failed run, `check` has got that run's inputs as `olds`. Only here are they the nodes that exist.
            raise OxideError(refusal)
        olds = _with_restarted(olds.without_deleted(PATIENCE), news, PATIENCE)
        now, superseded = who_leaves(olds, news)
        began = {node.name: node for node in [*(olds.leaving or ()), *now]}.values()
        try:
            if names := _readmitted(olds, news):
                readmit(names, news)
            let_leave(now, news, recorded=olds.control_planes, staying=_staying(olds, news))
            _make_room(olds, news, {node.name for node in began} - news.names)
        except UntouchedError:
            # No node has begun to leave, so that setting the old number back needs no cluster that answers.
            raise
        except OxideError as error:
            # Some nodes may have left: with the old number they come back.
            raise UnfinishedError(str(error), replace(olds, leaving=tuple(began))) from None
        leaving = tuple(node for node in began if node.name not in news.names)
        return replace(news, superseded=tuple(superseded), leaving=leaving)


class Roster(Resource[RosterProps], life_cycle=RosterLifeCycle):
    """The nodes that a cluster is meant to have. Every server depends on it, so that new ones wait for those that leave."""

    superseded: pulumi.Output[Sequence[Any]]
    """Workers that are to leave once the others are there, as they are recorded."""


def who_leaves(olds: RosterProps, news: RosterProps) -> tuple[list[PlannedNode], list[PlannedNode]]:
    """Removed nodes that leave now, and the workers that leave once new ones are Ready. Without a new worker, only earlier ones wait."""
    wanted = news.names
    # The workers that replace these may not be there yet: the run that was to create them has failed.
    earlier = [node for node in olds.superseded or () if node.name not in wanted]
    addresses = {node.name: node.private_address for node in olds.control_planes}
    removed = [
        replace(node, private_address=addresses.get(node.name, node.private_address))
        for node in olds.planned
        if node.name not in wanted
    ]
    is_relieved = any(node.role == ROLE_WORKER for node in _new(olds, news))
    superseded = [node for node in removed if is_relieved and node.role == ROLE_WORKER]
    return [node for node in removed if node not in superseded], [*earlier, *superseded]


def _with_restarted(olds: RosterProps, news: RosterProps, patience: float) -> RosterProps:
    """
    The recorded roster with the removed nodes whose servers were started before their deletion.

    Such a node joins Kubernetes and etcd again, so it has to be removed again.
    """
    listed = olds.names | news.names
    left = [node for node in olds.leaving or () if node.name not in listed]
    if not (left and news.run.has_program):
        return olds
    servers = olds.project(patience).by_node()
    running = {name for name, one in servers.items() if one.status not in ("off", "deleting")}
    return replace(olds, nodes=[*olds.planned, *(node for node in left if node.name in running)])


def _new(olds: RosterProps, news: RosterProps) -> list[PlannedNode]:
    recorded = olds.names
    return [node for node in news.planned if is_known(node.name) and node.name not in recorded]


def _staying(olds: RosterProps, news: RosterProps) -> list[PlannedNode]:
    wanted = news.names
    return [node for node in olds.planned if node.name in wanted]


def _announce(olds: RosterProps, news: RosterProps) -> None:
    now, superseded = who_leaves(olds, news)
    for node in leaving_order(now):
        from_etcd = "leaves etcd, " if node.role == ROLE_CONTROL_PLANE else ""
        log_info(news.urn, f"{node.name} leaves: drained, {from_etcd}{_STEPS}")
    for name in _readmitted(olds, news):
        log_info(news.urn, f"{name} stays: if it has left etcd or was wiped, its server is rebuilt")
    for node in leaving_order(superseded):
        log_info(news.urn, f"{node.name} leaves once the new workers are Ready: drained, {_STEPS}")
    leaving = {node.name for node in [*now, *superseded]}
    ended = {*olds.autoscaled_pools} - {*news.autoscaled_pools}
    if leaving or ended:
        readmitted = [node for node in olds.departing if node.name in news.names]
        foresee(
            olds,
            leaving,
            news,
            coming=[*_new(olds, news), *readmitted],
            staying=_staying(olds, news),
            ended_pools=ended,
            # Workers that an earlier run has superseded leave after the new ones are healthy.
            after_repairs=not ended and leaving.isdisjoint(olds.names),
        )


def _readmitted(olds: RosterProps, news: RosterProps) -> list[str]:
    """Names of nodes that were about to leave, or have left, and are wanted after all."""
    return [node.name for node in olds.departing if node.name in news.names]


def _bound_to_location(olds: RosterProps, news: RosterProps) -> list[PlannedNode]:
    """Return the recorded nodes that are wanted elsewhere, and whose server or primary IP stays."""
    wanted = {node.name: node.location for node in news.planned}
    moved = [
        node
        for node in (*olds.planned, *olds.departing)
        if is_known(location := wanted.get(node.name, node.location)) and location != node.location
    ]
    endpoints = news.control_planes if is_known(news.control_planes) else olds.control_planes
    kept = {one.name for one in olds.control_planes if one.is_public and one in endpoints}
    with_server = olds.with_server(moved)
    return [node for node in moved if node in with_server or node.name in kept]


def _make_room(olds: RosterProps, news: RosterProps, left: Collection[str]) -> None:
    """
    Delete the servers of nodes that have left, if a node that stays still waits for its server.

    The engine deletes them only after it has created that one, which a full project refuses.
    """
    if not left:
        return
    project, staying = news.project(REMOVAL_TIMEOUT), {one.name for one in _staying(olds, news)}
    if staying - project.with_server(staying):
        for name, server in project.by_node().items():
            if name in left and server.status == server.STATUS_OFF:
                stop_if_interrupted(f"deleting {name}")
                remove_server(server)


def _protection_refusal(olds: RosterProps, news: RosterProps) -> str | None:
    """Why something cannot go that this change deletes at Hetzner."""
    # A preview may not know the cluster's name yet, and then no node is missing.
    if not all(map(is_known, news.names)):
        return None
    removed, pools = olds.names - news.names, {*olds.autoscaled_pools} - {*news.autoscaled_pools}
    balancer_goes = bool(olds.load_balancer) and not news.load_balancer
    if removed or pools or balancer_goes:
        # If Hetzner is silent, the run asks again before a node leaves.
        with suppress(OxideError):
            return deletion_refusal(
                olds.project(), removed, pools=pools, load_balancer=balancer_goes
            )
    return None


def _project_refusal(olds: RosterProps, news: RosterProps) -> str | None:
    """Reject new workers of a separate pool whose token does not see the cluster's network."""
    if not (news.subnet_id and is_known(news.subnet_id) and _new(olds, news)):
        return None
    network_id = int(news.subnet_id.partition("-")[0])
    # If Hetzner does not answer, it does not create servers either.
    with suppress(OxideError):
        if news.project().network(network_id) is None:
            return (
                f"The network {network_id} of the cluster {news.cluster_name} is not in this pool's Hetzner project. "
                f"Use the token of the cluster's project ({news.run.account.token_setting}), or give "
                "the pool the cluster's hcloud provider in `opts.providers`"
            )
    return None


def _name_refusal(olds: RosterProps, news: RosterProps) -> str | None:
    """Why new workers cannot have their names. Those of control planes are asked for with their addresses."""
    new = {node.name: "" for node in _new(olds, news) if node.role == ROLE_WORKER}
    return "\n  ".join(conflicts(news.run, news.cluster_name, new)) or None
