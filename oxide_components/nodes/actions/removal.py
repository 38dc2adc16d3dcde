"""Remove nodes from a running cluster without losing pods or etcd's quorum.

`remove_nodes` runs all checks first, then calls `RemovedNode.leave` for one node at a time. Steps
that an earlier run completed are skipped.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress

from oxide_components.engine.progress import (
    comes_true,
    is_interrupted,
    log_progress,
    log_warning,
    stop_if_interrupted,
    wait_until,
)
from oxide_components.errors import OxideError, UntouchedError
from oxide_components.facts.naming import ROLE_CONTROL_PLANE, node_name
from oxide_components.facts.nodes import Endpoint, PlannedNode
from oxide_components.hetzner.deletion_refusals import deletion_refusal
from oxide_components.hetzner.project import Project
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.places import Change, refuse_left_behind, wait_for_removal
from oxide_components.nodes import journal
from oxide_components.nodes.conditions import UnmetConditionError, wait_for_conditions
from oxide_components.nodes.health import Health
from oxide_components.nodes.reaching import NEVER_UP, answering, working_api
from oxide_components.nodes.resources import departures
from oxide_components.talos import etcd
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.talosctl import Talosctl, TalosError

from .cluster_node import ClusterNode, DrainInputs, back_on_failure
from .etcd_membership import Membership, power_off

DEAD_AFTER = 20.0
"""
Seconds to wait for the Talos API of a node that is being removed. If it does not respond in that
time, the node is treated as dead and is removed without a reset.

The same timeout applies to the health check of the remaining control planes.
"""

RESET_TIMEOUT = 180.0
"""Seconds to wait for a node to wipe its disk and power off."""


class ProtectedError(UntouchedError):
    """
    Nodes cannot be removed, because their Hetzner resources have delete protection or are still in
    use. Also raised if that check fails because Hetzner is unreachable.

    When a whole pool is deleted, this error always fails the run, whereas an unreachable cluster
    may only cause a warning.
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
    """
    Remove nodes from the cluster. If any removal fails, raise an OxideError that lists each failed
    node and the reason.

    Args:
        recorded: The control planes in the Pulumi state, including those that are being removed.
        staying: Existing nodes that remain.
    """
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
        change = Change(leaving=names, staying=staying)
        nodes = _ready_to_leave(talosctl, removed, cluster, recorded, change)
        if nodes:
            wait_for_conditions(nodes[0].api, cluster, nodes[0].name)
        with _cordoned(nodes, cluster.urn):
            failures = _leave_in_turn(nodes, change)
    if failures:
        head = (
            f"{len(failures)} of {len(removed)} nodes could not be removed; no server was deleted:"
        )
        fix = (
            "Fix the cause and run `pulumi up` again to resume. To keep the nodes instead, "
            "restore the previous node count: nodes that were already removed are rebuilt and "
            "join again."
        )
        raise OxideError("\n  ".join([head, *failures, fix]))
    departures.allow_deletion(cluster.run, names)


def _ready_to_leave(
    talosctl: Talosctl,
    removed: Sequence[PlannedNode],
    cluster: DrainInputs,
    recorded: Sequence[Endpoint],
    change: Change,
) -> list["RemovedNode"]:
    """
    Check that the nodes can be removed safely, and return them in the order of their removal.

    Raise if no remaining control plane responds, if etcd would lose its quorum, or if pods cannot
    be rescheduled. If etcd was never bootstrapped, only power the nodes off and return an empty
    list.
    """
    removed, project = leaving_order(removed), Project.of(cluster.run, cluster.cluster_name)
    names = [node.name for node in removed]
    # Ignore control planes that have not been created yet.
    known = {node.name for node in recorded}
    staying = [node for node in cluster.control_planes if node.name in known]
    reachable, why_silent = answering(talosctl, staying)
    if _has_no_cluster(talosctl, project, recorded, staying, reachable):
        # There is no cluster yet. Power the nodes off, so that they cannot join it later.
        for name in names:
            stop_if_interrupted(f"powering off {name}")
            project.power(name, on=False)
        return []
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
    if control_planes := [node.name for node in removed if node.role == ROLE_CONTROL_PLANE]:
        # Include the unreachable control planes in the health check: an etcd member can only be
        # removed while all remaining members are healthy.
        reachable += [node for node in staying if node not in reachable]
        _refuse_unhealthy(talosctl, api, control_planes, reachable)
    refuse_left_behind(api, names, change, cluster.urn)
    return [RemovedNode(api, cluster, node, talosctl, reachable) for node in removed]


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
    Raise UntouchedError if control planes are being removed while a remaining control plane has no
    server.

    Removing an etcd member requires all remaining members to be healthy. But Oxide removes nodes
    before Pulumi creates any server, so the user has to recreate the missing server in a separate
    run first.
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


def _refuse_unhealthy(
    talosctl: Talosctl, api: KubernetesApi, removed: Sequence[str], staying: Sequence[Endpoint]
) -> None:
    """Raise UntouchedError if the remaining control planes are not healthy."""
    health, names = Health(talosctl, api, staying), [node.name for node in staying]
    problem = ""

    def are_healthy() -> bool:
        nonlocal problem
        problem = ""
        if reason := health.etcd_reason(*names):
            problem = f"etcd would lose its quorum: {reason.removeprefix('etcd: ')}"
        # Require the remaining nodes to be Ready only if a node to be removed is Ready. Before
        # Cilium is installed, no node is.
        elif any(node.is_ready for node in api.list_nodes() if node.name in removed):
            reasons = [f"{name} {why}" for name in names if (why := health.unhealthy_reason(name))]
            problem = "; ".join(reasons)
        return not problem

    try:
        comes_true(are_healthy, DEAD_AFTER, silence=(ApiUnavailableError, TalosError))
    except OxideError as error:
        problem = str(error)
    if problem:
        raise UntouchedError(
            f"{', '.join(removed)} cannot be removed: {problem}. Nothing was touched. Repair or "
            "replace the unhealthy control plane first (docs/troubleshooting.md), then run "
            "`pulumi up` again"
        )


@contextmanager
def _cordoned(nodes: Sequence["RemovedNode"], urn: str | None) -> Iterator[None]:
    """
    Cordon all the nodes before the `with` block, and uncordon them if the block raises.

    Cordoning them together keeps evicted pods from moving to another node that is about to be
    drained.
    """

    def put_back() -> None:
        for node in nodes:
            node.put_back()

    with back_on_failure(urn, ", ".join(node.name for node in nodes), put_back):
        for node in nodes:
            node.cordon()
        yield


def _leave_in_turn(nodes: Sequence["RemovedNode"], change: Change) -> list[str]:
    """
    Remove the nodes one at a time, and return an error message for each node that was not removed.

    If the removal of a control plane fails, no further control planes are removed.
    """
    failures: list[str] = []
    stop = ""

    def leave(node: RemovedNode) -> bool:
        nonlocal stop
        if stop := stop or _reason_to_stop(node, has_failures=bool(failures)):
            # Ignore an unreachable API here, so that it does not hide the original error.
            with suppress(ApiUnavailableError):
                node.put_back()
            failures.append(f"{node.name}: not tried, because {stop}")
            return False
        try:
            node.leave(change)
        except OxideError as error:
            failures.append(f"{node.name}: {error}{node.left_cordoned()}")
            return False
        return True

    for node in nodes:
        if not node.is_control_plane:
            leave(node)
    # Remove unhealthy etcd members first: they count towards the size of the quorum, but do not
    # vote.
    for node in sorted((one for one in nodes if one.is_control_plane), key=RemovedNode.votes):
        if not leave(node):
            stop = stop or f"{node.name} could not be removed"
    return failures


def _reason_to_stop(node: "RemovedNode", *, has_failures: bool) -> str:
    """
    Wait for the `rollout.waitFor` conditions. Return why no further node may be removed, or "".

    An unmet condition is raised, unless it has to be reported together with earlier failures.
    """
    if is_interrupted():
        return "the run was interrupted"
    try:
        wait_for_conditions(node.api, node.cluster, node.name)
    except UnmetConditionError as error:
        if not has_failures:
            raise
        return str(error)
    return ""


class RemovedNode(ClusterNode):
    """
    A node that is being removed from the cluster.

    All Talos requests go through the control planes that remain (`staying`).
    """

    def __init__(
        self,
        api: KubernetesApi,
        cluster: DrainInputs,
        planned: PlannedNode,
        talosctl: Talosctl,
        staying: Sequence[Endpoint],
    ) -> None:
        super().__init__(api, cluster, planned.name)
        self._planned, self._talosctl, self._staying = planned, talosctl, staying
        self.is_control_plane = planned.role == ROLE_CONTROL_PLANE
        self._etcd = (
            Membership(talosctl, planned, staying, self.urn) if self.is_control_plane else None
        )
        self._address = planned.private_address
        """
        The node's private IP address. A worker has no static address, so for a worker this is empty
        until `leave` reads it from the Node object.
        """

    def leave(self, change: Change) -> None:
        """Drain the node, wipe its disk, power it off and delete its Node object.

        A control plane is also removed from the API load balancer and from etcd.
        """
        node = self.api.node(self.name)
        if node is None and not (self._etcd and (self._etcd.member() or self.answers())):
            self._record_removal()
            # Power it off: a node that has not joined yet could otherwise join after its removal.
            power_off(self.project, self.name, self._etcd)
            log_progress(self.urn, f"{self.name} is already removed")
        else:
            self._address = self._address or (node.internal_address if node else "")
            self._take_down(change, is_registered=node is not None)
        stop_if_interrupted("deleting its Node object")
        self.api.delete_node(self.name)
        log_progress(self.urn, f"removed {self.name}")

    def _take_down(self, change: Change, *, is_registered: bool) -> None:
        reported = self.api.last_report(self.name) if self._address else None
        lives = bool(self._address) and self._lives()
        # Drain also if only the Talos API is unreachable and the kubelet still renews its lease.
        has_pods = is_registered and (
            lives or self.api.last_report(self.name) not in (None, reported)
        )
        # Check again: other nodes may have failed since the first check, or a PVC may be new.
        found = wait_for_removal(self.api, [self.name], change, self.urn)
        # This raises if a PDB blocks an eviction until the timeout.
        is_drained = has_pods and self.drain(found)
        self._record_removal()
        if self._etcd:
            self.set_balancer_target(on=False)
            self._etcd.end(by_itself=lives and self.votes())
        if not lives:
            what = "etcd and Kubernetes" if self.is_control_plane else "Kubernetes"
            log_warning(
                self.urn,
                f"{self.name} does not answer, so it is removed from {what} without a reset, and "
                "its disk is not wiped",
            )
        # Never reset a control plane gracefully: it would try to leave etcd again, and stay powered
        # on when that fails.
        if lives and self._reset(graceful=is_drained and not self.is_control_plane):
            self._wait_off()
        power_off(self.project, self.name, self._etcd)

    def _record_removal(self) -> None:
        journal.record(self.project.by_node().get(self.name), journal.Action.REMOVAL)

    def _lives(self) -> bool:
        """
        Return whether the Talos API at the node's private IP address responds and belongs to this
        node.

        Hetzner reassigns the IP addresses of deleted servers, so a different machine may respond at
        a worker's address. For a worker, the machine's boot ID must therefore match the one in the
        Node object.
        """
        log_progress(self.urn, f"waiting for {self.name} to respond")
        if not comes_true(self.answers, DEAD_AFTER):
            return False

        def is_same() -> bool:
            node = self.api.node(self.name)
            return node is not None and node.boot_id == self._machine().boot_id()

        silence = (ApiUnavailableError, TalosError)
        try:
            if self._planned.private_address or comes_true(is_same, DEAD_AFTER, silence=silence):
                return True
        except silence as silent:
            raise OxideError(
                "its IP address answered, but the check whether that address still belongs to the "
                f"node timed out after {DEAD_AFTER:.0f} s ({silent}). Run `pulumi up` again"
            ) from None
        text = (
            f"the IP address of {self.name} now belongs to another server, so the server at "
            f"{self._address} is left unchanged"
        )
        log_warning(self.urn, text)
        return False

    def _reset(self, *, graceful: bool) -> bool:
        """
        Run `talosctl reset` to wipe and power off the node. Return whether Talos accepted the
        request.
        """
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
            return False
        return True

    def _wait_off(self) -> None:
        """
        Wait until Hetzner reports the server as off. Log a warning if the wait times out, or if the
        node rejoins etcd, which shows that the reset has failed.

        An unreachable Talos API does not prove that the reset has finished: Talos stops the API
        before it wipes the disk, and reboots if the wipe fails.
        """
        has_rejoined = False

        def reason() -> str | None:
            nonlocal has_rejoined
            if self._is_off():
                return None
            has_rejoined = bool(self._etcd and self._etcd.member())
            return None if has_rejoined else "its server is still on"

        try:
            what = f"{self.name} to power off"
            wait_until(what, self.urn, RESET_TIMEOUT, reason, interval=5, silence=(OxideError,))
        except OxideError as error:
            stop_if_interrupted("its server was off")
            log_warning(self.urn, f"{self.name} may not be wiped: {error}")
        if has_rejoined:
            text = f"{self.name} is not wiped: its reset failed, so it rebooted and rejoined etcd"
            log_warning(self.urn, text)

    def _is_off(self) -> bool:
        servers = self.project.servers([self.name])
        own = [one for one in servers if node_name(one.name, one.labels) == self.name]
        return bool(own) and all(one.status == one.STATUS_OFF for one in own)

    def left_cordoned(self) -> str:
        """Return a suffix for the error message if the node is still cordoned, else an empty
        string.
        """
        with suppress(ApiUnavailableError):
            if (node := self.api.node(self.name)) and node.is_cordoned:
                return "; the node stays cordoned"
        return ""

    def votes(self) -> bool:
        """Return whether the node has a healthy etcd member."""
        return self._etcd is not None and self._etcd.is_healthy()

    def answers(self) -> bool:
        """Return whether a Talos API responds at the node's IP address."""
        return self._machine().silent_reason() is None

    def _machine(self) -> TalosNode:
        return TalosNode(self._talosctl, self.name, self._address, self._staying)
