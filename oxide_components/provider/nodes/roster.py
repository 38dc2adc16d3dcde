"""
The `Roster` resource: the list of desired nodes.

Its update runs before any server is changed. It repairs the nodes that are down, and removes those
that are no longer listed. For example, if `workers` goes from 5 to 2:

1. The program lists only workers 1 and 2, so `nodes_to_remove` returns workers 3 to 5.
2. `diff` announces their removal in the preview, and blocks the deletion of their servers.
3. `update` calls `remove_nodes` in `nodes/removal`, which drains and wipes them, worker 5 first,
   and lifts the block.
4. Pulumi deletes their servers at the end of the run, because the program no longer declares them.
   Each server's `Deletion` resource sends that request.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

import pulumi

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT, REQUEST_TIMEOUT, with_retry_advice
from oxide_components.cluster.nodes.connection import answering, working_api
from oxide_components.cluster.nodes.roster_props import RosterProps, new_nodes
from oxide_components.common.facts.naming import (
    LABEL_POOL,
    ROLE_CONTROL_PLANE,
    ROLE_WORKER,
    node_group,
)
from oxide_components.common.facts.nodes import Endpoint, PlannedNode
from oxide_components.common.process.progress import log_facts, log_info
from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.properties import is_known
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, UntouchedError
lazy from oxide_components.cluster.nodes.journal import Do
lazy from oxide_components.cluster.nodes.preview.announcement import tell_plan
lazy from oxide_components.cluster.nodes.preview.removals import (
    preview_removals,
    warn_of_server_losses,
)
lazy from oxide_components.cluster.nodes.removal import leaving_order, remove_nodes
lazy from oxide_components.cluster.nodes.servers import Servers
lazy from oxide_components.cluster.run_data import deletion_blocks
lazy from oxide_components.cluster.run_data.handovers import Handovers
lazy from oxide_components.cluster.scheduling.forecast import Change, Removal
lazy from oxide_components.engine.command_line import engine_command

lazy from . import roster_repairs
lazy from .roster_access import announce_closing, close_expired_access
lazy from .roster_quota import make_room, needs_room
lazy from .roster_refusals import (
    kind_refusal,
    move_refusal,
    name_refusal,
    omitted_pools_refusal,
    project_refusal,
    protection_refusal,
    quorum_refusal,
    taken_refusal,
)

_LAST_STEPS = "reset and removed from Kubernetes. Then its server is deleted"


class RosterLifeCycle(LifeCycle[RosterProps]):
    logs_own_diff = True

    def with_defaults(self, _olds: RosterProps | None, news: RosterProps) -> RosterProps:
        return replace(news, wanted=roster_repairs.wanted_digest(news, news.names))

    def check(self, olds: RosterProps | None, news: RosterProps) -> Iterable[str]:
        olds = olds or RosterProps(cluster_name=news.cluster_name, run=news.run)
        # Record that `Roster` is part of this run. If `--target` excludes it, this call never
        # happens, and no server may be deleted.
        deletion_blocks.block_deletion(news.run)
        if is_known(olds.cluster_name):
            credentials = news if is_known(news.talosconfig) else olds
            Handovers.of(olds).record_talosconfig(credentials.talosconfig)
        refusal = (
            taken_refusal(news)
            or project_refusal(olds, news)
            or kind_refusal(olds, news)
            or quorum_refusal(olds, news)
            or move_refusal(olds, news)
            or protection_refusal(olds, news)
            or name_refusal(olds, news)
        )
        return [refusal] if refusal else []

    def diff(self, olds: RosterProps, news: RosterProps) -> bool:
        """
        Return whether nodes are added, removed or repaired.

        Also announce the removals, and block the deletion of those servers.
        """
        if not all(is_known(node.name) for node in news.planned):
            # Node names are unknown if the preview does not know the cluster's name. That does not
            # mean that any node is removed.
            return True
        handovers = Handovers.of(olds)
        handovers.record_staying(_staying(olds, news))
        try:
            olds = _with_restarted(olds, news, LOOKUP_TIMEOUT)
        except OxideError:
            # Keep the servers of removed nodes until Hetzner confirms that they are off.
            deletion_blocks.block_deletion(news.run, _names(olds.leaving) - news.names)
        # Block deletions here: Pulumi always calls `diff`, but skips `update` after an earlier
        # failure.
        if news.run.is_update:
            waiting = olds.with_server(olds.superseded or ())
            deletion_blocks.block_deletion(news.run, (olds.names | _names(waiting)) - news.names)
            handovers.record_removed((olds.names | _names(olds.superseded)) - news.names)
            if refusal := omitted_pools_refusal(olds, news):
                raise OxideError(refusal)
            handovers.record_empty_pools(news.empty_pools or ())
            facts = _leaving_by_group(replace(olds, superseded=waiting), news)
            log_facts(news.urn, **facts)
        closes_access = announce_closing(olds)
        if not (closes_access or _needs_update(olds, news)):
            return False
        # If Hetzner is unreachable, assume that all servers still exist.
        with suppress(OxideError):
            olds = olds.without_deleted(LOOKUP_TIMEOUT)
        tell_plan(news.urn, _announce(olds, news))
        if news.run.is_update:
            roster_repairs.preview(olds, news, news.names)
        return True

    def previewed(self, olds: RosterProps, news: RosterProps) -> RosterProps:
        """
        Predict the outputs where that is possible.

        An unknown `superseded` would show `ReplacedWorkers` as changed with every node.
        """
        if olds.names == news.names and not olds.superseded:
            return replace(news, superseded=())
        are_known = is_known(news.nodes) and all(is_known(node.name) for node in news.planned)
        if not are_known or engine_command().may_use_plan:
            return news
        nodes = [*olds.planned, *olds.with_server(olds.superseded or ())]
        return replace(news, to_remove=[node.name for node in nodes if node.name not in news.names])

    def create(self, props: RosterProps) -> RosterProps:
        Handovers.of(props).record_staying(())
        props = _repair_nodes(props, props.control_planes)
        if Handovers.of(props).uid():
            make_room(props, (), props.names)
        return replace(props, superseded=(), leaving=())

    def update(self, olds: RosterProps, news: RosterProps) -> RosterProps:
        """Repair the nodes that are down, remove those that are no longer desired, and record."""
        if refusal := quorum_refusal(olds, news):
            # Check again: after a failed run, `check` gets that run's inputs as `olds`, not the
            # existing nodes.
            raise OxideError(refusal)
        _require_servers(news)
        # First, so that a run which relied on that access is locked out before it changes a node.
        close_expired_access(news)
        # A node whose server is gone can still have a primary IP.
        former_names = _names(olds.leaving)
        olds = _with_restarted(_without_finished(olds, news), news, REQUEST_TIMEOUT)
        removed, superseded = nodes_to_remove(olds, news)
        leaving = {node.name: node for node in [*(olds.leaving or ()), *removed]}
        former_names = former_names.union(leaving) - news.names
        roster_repairs.keep(news, [node.name for node in _readmitted(olds, news)])
        news = _repair_nodes(news, olds.control_planes)
        change = _change(olds, news)
        try:
            remove_nodes(removed, news, recorded=olds.control_planes, change=change)
            if former_names:
                make_room(news, former_names, [node.name for node in change.staying])
        except UntouchedError:
            # Leave the state unchanged. No removal has started, so the user must be able to restore
            # the previous node count even if the cluster is unreachable.
            raise
        except OxideError as error:
            # Record the started removals, so that restoring the previous node count adds these
            # nodes back. The engine would save the old bucket in plain text if `news` has none.
            unfinished = replace(olds, leaving=tuple(leaving.values()), etcd_snapshot_bucket=None)
            raise UnfinishedError(str(error), unfinished) from None
        unwanted = tuple(node for node in leaving.values() if node.name not in news.names)
        return replace(news, superseded=tuple(superseded), leaving=unwanted)


class Roster(Resource[RosterProps], life_cycle=RosterLifeCycle):
    """Every server depends on this resource, so nodes are removed before servers are created."""

    superseded: pulumi.Output[Sequence[Any]]
    """Old workers whose removal is deferred until the new workers that replace them are Ready."""
    to_remove: pulumi.Output[Sequence[str] | None]


def nodes_to_remove(
    olds: RosterProps, news: RosterProps
) -> tuple[list[PlannedNode], list[PlannedNode]]:
    """
    Return the nodes to remove now, and the workers that `ReplacedWorkers` removes later.

    If this run adds any worker, the removal of every worker waits until the new ones are Ready.
    """
    wanted = news.names
    # Keep deferring these: the run that should have created their replacements may have failed.
    deferred = [node for node in olds.superseded or () if node.name not in wanted]
    addresses = {node.name: node.private_address for node in olds.control_planes}
    removed = [
        replace(node, private_address=addresses.get(node.name, node.private_address))
        for node in olds.planned
        if node.name not in wanted
    ]
    adds_worker = any(node.role == ROLE_WORKER for node in new_nodes(olds, news))
    superseded = [node for node in removed if adds_worker and node.role == ROLE_WORKER]
    return [node for node in removed if node not in superseded], [*deferred, *superseded]


def _change(olds: RosterProps, news: RosterProps) -> Change:
    """Servers are created after the removal, and so are new autoscaled pools."""
    pools = set(news.autoscaled_pools) - set(olds.autoscaled_pools)
    later = [*news.new_places(new_nodes(olds, news)), *map(news.new_place, pools)]
    return Change(staying=_staying(olds, news), later=later)


def _needs_update(olds: RosterProps, news: RosterProps) -> bool:
    return (
        set(olds.planned) != set(news.planned)
        or olds.autoscaled_pools != news.autoscaled_pools
        or not is_known(news.control_planes)
        or set(olds.control_planes) != set(news.control_planes)
        # Record new credentials, because removals use the ones in the state.
        or olds.talosconfig != news.talosconfig
        or bool(_readmitted(olds, news))
        or needs_room(olds, news)
        or _needs_repairs(olds, news)
    )


def _require_servers(props: RosterProps) -> None:
    """
    Raise unless Hetzner lists the servers.

    Without the list of servers, the `Node` resources would not see their journal entries.
    """
    try:
        Servers(props).by_id()
    except OxideError as error:
        raise UntouchedError(with_retry_advice(error)) from None


def _repair_nodes(props: RosterProps, recorded: Sequence[Endpoint]) -> RosterProps:
    is_done = roster_repairs.repair_first(props, props.names, recorded)
    return props if is_done else replace(props, wanted="not reached")


def _without_finished(olds: RosterProps, news: RosterProps) -> RosterProps:
    """
    Drop the nodes without a server from `leaving` and `superseded`.

    A superseded worker stays while it has a Node object, which `ReplacedWorkers` has to delete.
    """
    pruned = olds.without_deleted(REQUEST_TIMEOUT)
    kept_names = news.names | _names(pruned.departing)
    dropped = [node for node in olds.superseded or () if node.name not in kept_names]
    if not dropped:
        return pruned
    with suppress(OxideError), news.locked() as talosctl:
        reachable, _ = answering(talosctl, olds.control_planes)
        if reachable:
            names = [node.name for node in dropped]
            api = working_api(talosctl, reachable, olds.cluster_name, names)
            dropped = [node for node in dropped if api.node(node.name)]
    return replace(pruned, superseded=[*(pruned.superseded or ()), *dropped])


def _with_restarted(olds: RosterProps, news: RosterProps, timeout: float) -> RosterProps:
    """List removed nodes again if their servers run: they rejoin, and need another removal."""
    listed = olds.names | news.names
    removed = [node for node in olds.leaving or () if node.name not in listed]
    if not (removed and news.run.is_update):
        return olds
    servers = olds.project(timeout).by_node()
    running = {name for name in servers if servers[name].status not in ("off", "deleting")}
    restarted = [node for node in removed if node.name in running]
    return replace(olds, nodes=[*olds.planned, *restarted])


def _names(nodes: Iterable[PlannedNode] | None) -> set[str]:
    return {node.name for node in nodes or ()}


def _staying(olds: RosterProps, news: RosterProps) -> list[PlannedNode]:
    wanted = news.names
    return [node for node in olds.planned if node.name in wanted]


def _leaving_by_group(olds: RosterProps, news: RosterProps) -> dict[str, dict[str, str]]:
    """Return the role of each node that leaves, in the order of removal, for `oxide plan`."""
    removed, superseded = nodes_to_remove(olds, news)
    return {
        "removed": {node.name: node.role for node in leaving_order(removed)},
        "superseded": {node.name: node.role for node in leaving_order(superseded)},
        "autoscaled": dict.fromkeys(_nodes_of_ended_pools(olds, news), ROLE_WORKER),
    }


def _ended_pools(olds: RosterProps, news: RosterProps) -> set[str]:
    return set(olds.autoscaled_pools) - set(news.autoscaled_pools)


def _nodes_of_ended_pools(olds: RosterProps, news: RosterProps) -> list[str]:
    """Return the nodes of the autoscaled pools that this run removes, if Hetzner lists them."""
    pools = _ended_pools(olds, news)
    if not (pools and Servers(olds).are_known()):
        return []
    servers = Servers(olds).by_node().items()
    return [name for name, server in servers if server.labels.get(LABEL_POOL) in pools]


def _announce(olds: RosterProps, news: RosterProps) -> Removal | None:
    """Report the removals, and return their forecast."""
    removed, superseded = nodes_to_remove(olds, news)
    for node in leaving_order(removed):
        from_etcd = "removed from etcd, " if node.role == ROLE_CONTROL_PLANE else ""
        log_info(news.urn, f"{node.name} will be removed: drained, {from_etcd}{_LAST_STEPS}")
    has_journal = news.run.is_update and Servers(olds).are_known()
    journal = roster_repairs.unfinished(olds, news.names) if has_journal else {}
    half_removed = {name for name, action in journal.items() if action == Do.REMOVE}
    readmitted = _readmitted(olds, news)
    for name in sorted(_names(readmitted) | half_removed):
        log_info(
            news.urn,
            f"{name} stays in the cluster. If an earlier run has already wiped it or removed it "
            "from etcd, its server will be rebuilt",
        )
    for node in leaving_order(superseded):
        text = f"{node.name} will be removed once the new workers are Ready: drained, {_LAST_STEPS}"
        log_info(news.urn, text)
    leaving = _names([*removed, *superseded])
    autoscaled = _nodes_of_ended_pools(olds, news)
    for name in autoscaled:
        log_info(news.urn, f"{name} will be removed with its pool: drained and deleted")
    ended_pools = _ended_pools(olds, news)
    if not (leaving or ended_pools):
        return None
    warn_of_server_losses(olds, {*leaving, *autoscaled})
    # The preview covers the whole update, in which old workers leave after the new ones have come.
    change = replace(
        _change(olds, news),
        coming=news.new_places([*new_nodes(olds, news), *readmitted]),
        ended_groups=[node_group(olds.cluster_name, pool) for pool in ended_pools],
    )
    # Workers that an earlier run replaced are removed only after the new ones are healthy.
    after_repairs = not ended_pools and leaving.isdisjoint(olds.names)
    return preview_removals(olds, leaving, news, change, after_repairs=after_repairs)


def _readmitted(olds: RosterProps, news: RosterProps) -> list[PlannedNode]:
    """Return the partly or fully removed nodes that are desired again."""
    return [node for node in olds.departing if node.name in news.names]


def _needs_repairs(olds: RosterProps, news: RosterProps) -> bool:
    if olds.wanted != news.wanted:
        return True
    if not news.run.is_update:
        return False
    # `unfinished` ignores a list that is unknown in a preview.
    cluster = replace(olds, skip_nodes=news.skip_nodes, urn=news.urn)
    return not Servers(cluster).are_known() or bool(roster_repairs.unfinished(cluster, news.names))
