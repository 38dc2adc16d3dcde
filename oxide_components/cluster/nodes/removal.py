"""
Remove nodes from a cluster, before Pulumi deletes their servers.

`remove_nodes` first checks what could fail later: delete protection at Hetzner, the remaining
control planes, local volumes and room for the pods (`scheduling/refusals`). Then the node loop
calls the three actions of `RemovedNode`, each of which can be repeated:

1. `cordon` marks all the nodes unschedulable.
2. `drain_if_up` evicts the pods of one node, while `scheduling/room_watch` watches them.
3. `remove` takes a control plane out of etcd, wipes the node's disk with `talosctl reset`, powers
   its server off, and deletes its Node object. A node that does not answer is not wiped.

The nodes leave one at a time in `leaving_order`, except that an unhealthy etcd member precedes the
healthy ones.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from oxide_components.clients.hetzner.api import with_retry_advice
from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.run_data import deletion_blocks
from oxide_components.cluster.run_data.activity import Activity
from oxide_components.cluster.scheduling.forecast import NO_CHANGE, Change, Forecast
from oxide_components.cluster.storage.local_data import config_reader
from oxide_components.common.facts.naming import ROLE_CONTROL_PLANE, node_name
from oxide_components.common.facts.nodes import Endpoint, PlannedNode, access_condition
from oxide_components.common.process.progress import (
    comes_true,
    is_interrupted,
    log_progress,
    log_warning,
    stop_if_interrupted,
    wait_until,
)
from oxide_components.errors import OxideError, UntouchedError
lazy from oxide_components.clients.talos.node_api import TalosNode
lazy from oxide_components.cluster.hetzner.deletion_refusals import deletion_refusal
lazy from oxide_components.cluster.scheduling.refusals import refuse_left_behind, wait_for_removal
lazy from oxide_components.cluster.scheduling.room_watch import warn_of_stranded_replicas

from . import journal
from .actions.cluster_node import ClusterNode, undo_on_failure
from .connection import NEVER_UP, answering, working_api
from .inputs import DrainInputs, NodeInputs, inputs_of
from .journal import Do
from .servers import Servers
from .view import Goal
lazy from .actions.etcd_membership import Membership, power_off
lazy from .loop import Loop
lazy from .observer import Turn
lazy from .polling import RESET_TIMEOUT
lazy from .user_conditions import UnmetConditionError, wait_for_conditions

DEAD_AFTER = 20.0
"""Seconds after which a silent node is removed without a reset."""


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
    change: Change = NO_CHANGE,
) -> None:
    """
    Drain and wipe nodes, then allow the deletion of their servers.

    `recorded` are the control planes in the state, and `change` has the nodes that stay or come.
    """
    if not (names := [node.name for node in removed]):
        return
    deletion_blocks.block_deletion(cluster.run, names)
    try:
        refusal = deletion_refusal(Project.of(cluster.run, cluster.cluster_name), names)
    except OxideError as error:
        refusal = with_retry_advice(error)
    if refusal:
        raise ProtectedError(refusal)
    with cluster.locked() as talosctl:
        removed = leaving_order(removed)
        control_planes = _query_control_planes(talosctl, cluster, recorded)
        if control_planes.have_no_cluster():
            # The nodes could otherwise join it later.
            for node in removed:
                stop_if_interrupted(f"powering off {node.name}")
                control_planes.project.power(node.name, on=False)
        else:
            control_planes.require_servers(removed)
            api = control_planes.connect(cluster, [node.name for node in removed])
            cluster = replace(cluster, control_planes=control_planes.endpoints(removed))
            config_of = config_reader(talosctl, cluster.control_planes)
            forecast = Forecast(api, replace(change, leaving=names), config_of)
            _remove(talosctl, forecast, cluster, removed)
    deletion_blocks.allow_deletion(cluster.run, names)


def _remove(
    talosctl: Talosctl, forecast: Forecast, cluster: DrainInputs, removed: Sequence[PlannedNode]
) -> None:
    api = forecast.api
    members = [node for node in cluster.control_planes if node.name in forecast.change.leaving]
    voters = [node.name for node in members if etcd.member_status(talosctl, node).is_voting]
    # An unhealthy etcd member leaves first: it counts towards the quorum's size, but has no vote.
    order = sorted(removed, key=lambda node: (node.role == ROLE_CONTROL_PLANE, node.name in voters))
    names = [node.name for node in order]
    turns = [_turn(talosctl, forecast, cluster, node) for node in order]
    for name in names:
        # An action that this run has already tried would count as done, even a failed drain.
        attempts = Activity.of(cluster).attempts(name)
        attempts.tried.clear()
        attempts.error = ""
    if first_member := next((turn for turn in turns if turn.props.is_control_plane), None):
        # Local volumes get their own message below.
        trial_turns = [replace(turn, agreed_volumes=None) for turn in turns]
        trial = Loop(talosctl, first_member.props, trial_turns, api=api)
        try:
            trial.await_gate(first_member.name, Do.REMOVE, DEAD_AFTER)
        except OxideError as error:
            raise UntouchedError(
                f"{', '.join(node.name for node in members)} cannot be removed: {error}. Nothing "
                "was touched. Repair or replace the unhealthy control plane first "
                "(docs/troubleshooting.md), then run `pulumi up` again"
            ) from None
    removal = refuse_left_behind(forecast, names, cluster.urn)
    wait_for_conditions(api, cluster, names[0])
    try:
        Loop(talosctl, turns[0].props, turns, api=api).run()
    except OxideError as error:
        failures = _uncordon_and_report(api, cluster, names, error)
        if isinstance(error, UnmetConditionError):
            raise
        head = f"{len(failures)} of {len(names)} nodes could not be removed; no server was deleted:"
        fix = (
            "Fix the cause and run `pulumi up` again to resume. To keep the nodes instead, "
            "restore the previous node count: nodes that were already removed are rebuilt and "
            "join again."
        )
        raise OxideError("\n  ".join([head, *failures, fix])) from None
    warn_of_stranded_replicas(api, removal, cluster.urn)


def _turn(talosctl: Talosctl, forecast: Forecast, cluster: DrainInputs, node: PlannedNode) -> Turn:
    props = inputs_of(
        cluster,
        node_name=node.name,
        role=node.role,
        pool=node.pool,
        private_address=node.private_address,
    )
    removed = RemovedNode(talosctl, props, forecast)
    actions = {Do.CORDON: removed.cordon, Do.DRAIN: removed.drain_if_up, Do.REMOVE: removed.remove}
    return Turn(props=props, goal=Goal.REMOVE, removal_actions=actions)


def _uncordon_and_report(
    api: KubernetesApi, cluster: DrainInputs, names: Sequence[str], error: OxideError
) -> list[str]:
    """Uncordon the nodes whose drain has not begun. Return a line per node that has not left."""
    activity = Activity.of(cluster)
    failed_name = next((name for name in names if activity.attempts(name).error), names[0])
    cause = "the run was interrupted" if is_interrupted() else f"{failed_name} could not be removed"
    lines = []
    for name in names:
        tried = activity.attempts(name).tried
        note = ""
        # Ignore an unreachable API, so that it does not hide the original error.
        with suppress(ApiUnavailableError):
            if Do.DRAIN not in tried:
                ClusterNode(api, cluster, name).put_back()
            elif name == failed_name and (node := api.node(name)) and node.is_cordoned:
                note = "; the node stays cordoned"
        if name == failed_name:
            lines.append(f"{name}: {error}{note}")
        elif Do.REMOVE not in tried:
            lines.append(f"{name}: not tried, because {cause}")
    return lines


class RemovedNode(ClusterNode):
    """All Talos requests go through the control planes that stay."""

    def __init__(self, talosctl: Talosctl, props: NodeInputs, forecast: Forecast) -> None:
        super().__init__(forecast.api, props, props.node_name)
        self._talosctl = talosctl
        self._props = props
        self._forecast = forecast
        leaving = forecast.change.leaving
        self._staying = [node for node in props.control_planes if node.name not in leaving]
        endpoint = next((node for node in props.control_planes if node.name == self.name), None)
        self._etcd = Membership(talosctl, endpoint, self._staying, self.urn) if endpoint else None
        self._address = props.private_address
        """Empty for a worker, until it is read from the Node object."""
        self._has_left = False
        self._is_alive = False
        self._is_drained = False

    def cordon(self) -> None:
        """Record the cordon first, so that a later run undoes it if the node is wanted again."""
        server = Servers(self._props).listed().get(self.name)
        # Keep an existing entry: it may record that an earlier run has wiped the node.
        if server and journal.entry_of(server) is None:
            journal.write(server, journal.Entry(action=journal.Do.CORDON))
        super().cordon()

    def drain_if_up(self) -> None:
        """Drain the node if it may run pods, and note its state for `remove`."""
        with undo_on_failure(self.urn, self.name, self.put_back):
            stop_if_interrupted(f"draining {self.name}")
            wait_for_conditions(self.api, self.cluster, self.name)
        node = self.api.node(self.name)
        if node is None and not (self._etcd and (self._etcd.member() or self._answers())):
            self._has_left = True
            return
        # It may have joined since an earlier call.
        self._has_left = False
        self._address = self._address or (node.internal_address if node else "")
        last_report = None
        if self._address:
            last_report = self.api.last_report(self.name)
            self._is_alive = self._wait_for_answer()
        # Drain also if only the Talos API is unreachable and the kubelet still renews its lease.
        has_pods = node is not None and (
            self._is_alive or self.api.last_report(self.name) not in (None, last_report)
        )
        # Check again: other nodes may have failed since the first check.
        removal = wait_for_removal(self._forecast, [self.name], self.urn)
        self._is_drained = has_pods and self.drain_for_good(self._forecast, removal)

    def remove(self) -> None:
        """Remove the node from etcd, wipe its disk, power it off and delete its Node object."""
        if server := Servers(self._props).listed().get(self.name):
            entry = journal.entry_of(server) or journal.Entry()
            journal.write(server, replace(entry, action=journal.Do.REMOVE))
        if self._has_left:
            log_progress(self.urn, f"{self.name} is already removed")
        else:
            self._leave_etcd_and_wipe()
        # A node that has not joined yet could otherwise join after its removal.
        power_off(self.project, self.name, self._etcd)
        stop_if_interrupted("deleting its Node object")
        self.api.delete_node(self.name)
        log_progress(self.urn, f"removed {self.name}")

    def _leave_etcd_and_wipe(self) -> None:
        if self._etcd:
            self.set_balancer_target(on=False)
            self._etcd.end(by_itself=self._is_alive and self._etcd.is_healthy())
        if not self._is_alive:
            systems = "etcd and Kubernetes" if self._etcd else "Kubernetes"
            log_warning(
                self.urn,
                f"{self.name} does not answer, so it is removed from {systems} without a reset, "
                "and its disk is not wiped",
            )
            return
        # Never reset a control plane gracefully: it would try to leave etcd again, and stay powered
        # on when that fails.
        self._reset(graceful=self._is_drained and not self._etcd)

    def _wait_for_answer(self) -> bool:
        """
        Return whether the node itself answers at its private IP address.

        Hetzner reuses the addresses of deleted servers, so a worker's boot ID must match too.
        """
        log_progress(self.urn, f"waiting for {self.name} to respond")
        if not comes_true(self._answers, DEAD_AFTER):
            return False

        def is_same_boot() -> bool:
            node = self.api.node(self.name)
            return node is not None and node.boot_id == self._machine().boot_id()

        outages = (ApiUnavailableError, TalosError)
        try:
            if self._props.private_address or comes_true(is_same_boot, DEAD_AFTER, silence=outages):
                return True
        except outages as error:
            raise OxideError(
                "its IP address answered, but the check whether that address still belongs to the "
                f"node timed out after {DEAD_AFTER:.0f} s ({error}). Run `pulumi up` again"
            ) from None
        text = (
            f"the IP address of {self.name} now belongs to another server, so the server at "
            f"{self._address} is left unchanged"
        )
        log_warning(self.urn, text)
        return False

    def _reset(self, *, graceful: bool) -> None:
        stop_if_interrupted("wiping its disk")
        log_progress(self.urn, f"wiping the disk of {self.name}")
        try:
            # Retrying through other control planes is safe, because a reset can be repeated.
            self._machine().ask(
                "reset",
                # A graceful reset makes Talos drain the node again. After a partial drain, Talos
                # would wait for the pods that Oxide left running.
                f"--graceful={str(graceful).lower()}",
                "--reboot=false",
                "--system-labels-to-wipe=STATE",
                "--system-labels-to-wipe=EPHEMERAL",
                "--wait=false",
                timeout=60,
            )
        except TalosError as error:
            # Only warn: the disk is deleted with the server, and the cluster no longer needs the
            # node.
            log_warning(self.urn, f"{self.name} is not wiped: {error}")
        else:
            self._wait_for_power_off()

    def _wait_for_power_off(self) -> None:
        """
        Wait until Hetzner reports the server as off, and only warn if it stays on.

        An unreachable Talos API proves nothing: Talos stops the API before it wipes the disk, and
        reboots if the wipe fails.
        """
        has_rejoined = False

        def reason() -> str | None:
            nonlocal has_rejoined
            if self._is_off():
                return None
            has_rejoined = bool(self._etcd and self._etcd.member())
            return None if has_rejoined else "its server is still on"

        try:
            awaited = f"{self.name} to power off"
            wait_until(awaited, self.urn, RESET_TIMEOUT, reason, interval=5, silence=(OxideError,))
        except OxideError as error:
            stop_if_interrupted("its server was off")
            log_warning(self.urn, f"{self.name} may not be wiped: {error}")
        if has_rejoined:
            text = f"{self.name} is not wiped: its reset failed, so it rebooted and rejoined etcd"
            log_warning(self.urn, text)

    def _is_off(self) -> bool:
        name = self.name
        candidates = self.project.servers([name])
        servers = [server for server in candidates if node_name(server.name, server.labels) == name]
        return bool(servers) and all(server.status == server.STATUS_OFF for server in servers)

    def _answers(self) -> bool:
        return self._machine().silent_reason() is None

    def _machine(self) -> TalosNode:
        return TalosNode(self._talosctl, self.name, self._address, self._staying)


@dataclass(frozen=True, repr=False)
class _ControlPlanes:
    """The control planes through which the nodes are removed."""

    talosctl: Talosctl
    project: Project
    recorded: Sequence[Endpoint]
    staying: Sequence[Endpoint]
    reachable: Sequence[Endpoint]
    """The staying control planes whose Talos API answers."""
    why_silent: str

    def have_no_cluster(self) -> bool:
        """Return whether etcd was never bootstrapped: each of them has no server or no data."""
        project = self.project
        if etcd.may_have_data(self.talosctl, self.reachable):
            return False
        with_server = project.with_server({node.name for node in self.recorded})
        silent = [node for node in self.staying if node not in self.reachable]
        if any(node.name in with_server for node in silent):
            return False
        # Finding no servers proves nothing if the token may belong to another project.
        if not with_server and not any(project.owns(item) for _, item in project.namesakes()):
            return False
        # Also check the removed control planes: they may hold the only copy of etcd's data.
        existing = [node for node in self.recorded if node.name in with_server]
        return not etcd.may_have_data(self.talosctl, existing)

    def require_servers(self, removed: Sequence[PlannedNode]) -> None:
        """
        Raise if control planes are to be removed while a remaining control plane has no server.

        Removals come before Pulumi creates any server, so that server needs a run of its own.
        """
        names = [node.name for node in removed if node.role == ROLE_CONTROL_PLANE]
        if not names or len(self.reachable) >= len(self.staying):
            return
        with_server = self.project.with_server({node.name for node in self.recorded})
        missing = [node.name for node in self.staying if node.name not in with_server]
        if with_server and missing:
            raise UntouchedError(
                f"{', '.join(names)} cannot be removed, because {', '.join(missing)} "
                f"{'has' if len(missing) == 1 else 'have'} no server. All remaining control planes "
                "must be healthy for a removal. Nothing was changed. Set controlPlanes back to "
                f"{len(self.recorded)} and run `oxide recover`, which creates the server. "
                "Then lower controlPlanes again"
            )

    def connect(self, cluster: DrainInputs, names: Sequence[str]) -> KubernetesApi:
        if not self.reachable:
            raise UntouchedError(
                f"{', '.join(names)} cannot be removed, because no remaining control plane "
                f"answers: {self.why_silent}. Nothing was touched. Check that the control planes "
                f"are running and that {access_condition(cluster.control_planes)}, then run "
                f"`pulumi up` again. {NEVER_UP}"
            )
        if not self.project.with_server({node.name for node in self.reachable}):
            token_setting = cluster.run.account.token_setting
            raise ProtectedError(
                f"{', '.join(names)} cannot be removed: {self.reachable[0].name} answers, but "
                "Hetzner lists no server for it, so the token belongs to another project. Nothing "
                f"was touched. Use the token of the cluster's project ({token_setting})"
            )
        return working_api(self.talosctl, self.reachable, cluster.cluster_name, names)

    def endpoints(self, removed: Sequence[PlannedNode]) -> list[Endpoint]:
        """List the reachable control planes first, and reach the removed ones through the first."""
        proxy = self.reachable[0].address
        leaving = [
            Endpoint(name=node.name, private_address=node.private_address, public_address=proxy)
            for node in removed
            if node.role == ROLE_CONTROL_PLANE
        ]
        return [*dict.fromkeys([*self.reachable, *self.staying]), *leaving]


def _query_control_planes(
    talosctl: Talosctl, cluster: DrainInputs, recorded: Sequence[Endpoint]
) -> _ControlPlanes:
    project = Project.of(cluster.run, cluster.cluster_name)
    # Ignore control planes that have not been created yet.
    recorded_names = {node.name for node in recorded}
    staying = [node for node in cluster.control_planes if node.name in recorded_names]
    reachable, why_silent = answering(talosctl, staying)
    return _ControlPlanes(talosctl, project, recorded, staying, reachable, why_silent)
