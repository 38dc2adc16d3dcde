"""Connect to a cluster, check that nodes can leave it, and give them their turn to be removed."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.common.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.common.facts.nodes import Endpoint, PlannedNode
from oxide_components.common.process.progress import is_interrupted, stop_if_interrupted
from oxide_components.errors import OxideError, UntouchedError
from oxide_components.provider.hetzner.deletion_refusals import deletion_refusal
from oxide_components.provider.hetzner.project import Project

from . import departures
from .actions import removal
from .actions.cluster_node import ClusterNode, DrainInputs
from .conditions import UnmetConditionError, wait_for_conditions
from .inputs import inputs_of
from .journal import Do
from .loop import Loop
from .observer import Turn
from .reaching import NEVER_UP, answering, working_api
from .rescheduling import Change, refuse_left_behind
from .view import Goal


class ProtectedError(UntouchedError):
    """
    Hetzner would reject the deletion, or cannot confirm that it is possible.

    Unlike an unreachable cluster, this always fails the deletion of a whole pool.
    """


def leaving_order(nodes: Iterable[PlannedNode]) -> list[PlannedNode]:
    """Sort nodes for removal: workers before control planes, highest index in a pool first."""
    return sorted(nodes, key=lambda node: (node.role == ROLE_CONTROL_PLANE, node.pool, -node.index))


def remove_nodes(
    removed: Sequence[PlannedNode],
    cluster: DrainInputs,
    *,
    recorded: Sequence[Endpoint],
    staying: Sequence[PlannedNode] = (),
) -> None:
    """`recorded` are the control planes in the state, and `staying` the nodes that remain."""
    if not (names := [node.name for node in removed]):
        return
    departures.block_deletion(cluster.run, names)
    try:
        refusal = deletion_refusal(Project.of(cluster.run, cluster.cluster_name), names)
    except OxideError as error:
        refusal = f"{error}. Nothing was touched; run Pulumi again"
    if refusal:
        raise ProtectedError(refusal)
    with cluster.locked() as talosctl:
        removed = leaving_order(removed)
        if found := _connect(talosctl, removed, cluster, recorded):
            _remove(talosctl, *found, removed, Change(leaving=names, staying=staying))
    departures.allow_deletion(cluster.run, names)


def _connect(
    talosctl: Talosctl,
    removed: Sequence[PlannedNode],
    cluster: DrainInputs,
    recorded: Sequence[Endpoint],
) -> tuple[KubernetesApi, DrainInputs] | None:
    """Return the API and the ways into the cluster. Without a cluster, only power the nodes off."""
    project, names = Project.of(cluster.run, cluster.cluster_name), [one.name for one in removed]
    # Ignore control planes that have not been created yet.
    known = {node.name for node in recorded}
    staying = [node for node in cluster.control_planes if node.name in known]
    reachable, why_silent = answering(talosctl, staying)
    if _has_no_cluster(talosctl, project, recorded, staying, reachable):
        # They could otherwise join it later.
        for name in names:
            stop_if_interrupted(f"powering off {name}")
            project.power(name, on=False)
        return None
    if len(reachable) < len(staying):
        _refuse_without_server(project, removed, staying, recorded)
    if not reachable:
        raise UntouchedError(
            f"{', '.join(names)} cannot be removed, because no remaining control plane answers: "
            f"{why_silent}. Nothing was touched. Check that your IP address is in adminCidrs and "
            f"that the control planes are running, then run `pulumi up` again. {NEVER_UP}"
        )
    if not project.with_server({node.name for node in reachable}):
        raise ProtectedError(
            f"{', '.join(names)} cannot be removed: {reachable[0].name} answers, but Hetzner lists "
            "no server for it, so the token belongs to another project. Nothing was touched. Use "
            f"the token of the cluster's project ({cluster.run.account.token_setting})"
        )
    api = working_api(talosctl, reachable, cluster.cluster_name, names)
    via = reachable[0].public_address
    leaving = [
        Endpoint(name=one.name, private_address=one.private_address, public_address=via)
        for one in removed
        if one.role == ROLE_CONTROL_PLANE
    ]
    return api, replace(cluster, control_planes=[*dict.fromkeys([*reachable, *staying]), *leaving])


def _remove(
    talosctl: Talosctl,
    api: KubernetesApi,
    cluster: DrainInputs,
    removed: Sequence[PlannedNode],
    change: Change,
) -> None:
    ways = [one for one in cluster.control_planes if one.name in change.leaving]
    voting = [one.name for one in ways if etcd.member_status(talosctl, one).is_voting]
    # An unhealthy etcd member leaves first: it counts towards the quorum's size, but has no vote.
    removed = sorted(removed, key=lambda one: (one.role == ROLE_CONTROL_PLANE, one.name in voting))
    turns = [_turn(cluster, one) for one in removed]
    for turn in turns:
        # An action that this run has already tried would count as done, even a failed drain.
        attempts = cluster.run.cluster(cluster.cluster_name).attempts(turn.name)
        attempts.tried[:], attempts.error = [], ""
    loop = Loop(talosctl, turns[0].props, turns, api=api, change=change)
    if first := next((one for one in turns if one.props.is_control_plane), None):
        try:
            # Local volumes get their own message below.
            check = Loop(
                talosctl, first.props, [replace(one, agreed_volumes=None) for one in turns], api=api
            )
            check.await_gate(first.name, Do.REMOVE, removal.DEAD_AFTER)
        except OxideError as error:
            raise UntouchedError(
                f"{', '.join(one.name for one in ways)} cannot be removed: {error}. Nothing was "
                "touched. Repair or replace the unhealthy control plane first "
                "(docs/troubleshooting.md), then run `pulumi up` again"
            ) from None
    refuse_left_behind(api, [one.name for one in removed], change, cluster.urn)
    wait_for_conditions(api, cluster, removed[0].name)
    try:
        loop.run()
    except OxideError as error:
        failures = [*_failures(api, cluster, removed, error)]
        if isinstance(error, UnmetConditionError):
            raise
        head = (
            f"{len(failures)} of {len(removed)} nodes could not be removed; no server was deleted:"
        )
        fix = (
            "Fix the cause and run `pulumi up` again to resume. To keep the nodes instead, "
            "restore the previous node count: nodes that were already removed are rebuilt and "
            "join again."
        )
        raise OxideError("\n  ".join([head, *failures, fix])) from None


def _turn(cluster: DrainInputs, node: PlannedNode) -> Turn:
    props = inputs_of(
        cluster,
        node_name=node.name,
        role=node.role,
        pool=node.pool,
        private_address=node.private_address,
    )
    return Turn(props=props, goal=Goal.REMOVE)


def _failures(
    api: KubernetesApi, cluster: DrainInputs, removed: Sequence[PlannedNode], error: OxideError
) -> Iterator[str]:
    """Describe each node that has not left, and uncordon those whose drain has not begun."""
    run = cluster.run.cluster(cluster.cluster_name)
    failed = next((one.name for one in removed if run.attempts(one.name).error), removed[0].name)
    because = "the run was interrupted" if is_interrupted() else f"{failed} could not be removed"
    for name in (one.name for one in removed):
        tried, note = run.attempts(name).tried, ""
        # Ignore an unreachable API, so that it does not hide the original error.
        with suppress(ApiUnavailableError):
            if Do.DRAIN not in tried:
                ClusterNode(api, cluster, name).put_back()
            elif name == failed and (node := api.node(name)) and node.is_cordoned:
                note = "; the node stays cordoned"
        if name == failed:
            yield f"{name}: {error}{note}"
        elif Do.REMOVE not in tried:
            yield f"{name}: not tried, because {because}"


def _has_no_cluster(
    talosctl: Talosctl,
    project: Project,
    recorded: Sequence[Endpoint],
    staying: Sequence[Endpoint],
    reachable: Sequence[Endpoint],
) -> bool:
    """Return whether etcd was never bootstrapped: each control plane has no server or no data."""
    if etcd.may_have_data(talosctl, reachable):
        return False
    there = project.with_server({node.name for node in recorded})
    if any(node.name in there and node not in reachable for node in staying):
        return False
    # Finding no servers proves nothing if the token may belong to another project.
    if not there and not any(project.owns(one) for _, one in project.namesakes()):
        return False
    # Also check the removed control planes: they may hold the only copy of etcd's data.
    return not etcd.may_have_data(talosctl, [node for node in recorded if node.name in there])


def _refuse_without_server(
    project: Project,
    removed: Sequence[PlannedNode],
    staying: Sequence[Endpoint],
    recorded: Sequence[Endpoint],
) -> None:
    """
    Raise if control planes are to be removed while a remaining control plane has no server.

    Removals come before Pulumi creates any server, so that server needs a run of its own.
    """
    if not (names := [node.name for node in removed if node.role == ROLE_CONTROL_PLANE]):
        return
    there = project.with_server({node.name for node in recorded})
    if there and (gone := [node.name for node in staying if node.name not in there]):
        raise UntouchedError(
            f"{', '.join(names)} cannot be removed, because {', '.join(gone)} "
            f"{'has' if len(gone) == 1 else 'have'} no server. "
            "All remaining control planes must be healthy for a removal. Nothing was changed. "
            f"Set controlPlanes back to {len(recorded)} and run `pulumi up --refresh`, which "
            "creates the server. Then lower controlPlanes again"
        )
