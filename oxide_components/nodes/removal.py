"""
How removed nodes leave a running cluster, so that neither pods nor the quorum are lost.

`let_leave` first looks at all that could stop it, then has one `RemovedNode` after another `leave`. What an earlier run did is found done.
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
from oxide_components.hetzner.deletions import deletion_refusal
from oxide_components.hetzner.project import Project
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.places import Change, refuse_left_behind, wait_for_removal
from oxide_components.talos import etcd
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.talosctl import Talosctl, TalosError

from . import departures
from .cluster_node import ClusterNode, DrainInputs, back_on_failure
from .conditions import wait_for_conditions
from .etcd_membership import Membership, power_off
from .health import Health
from .reaching import NEVER_UP, answering, working_api

DEAD_AFTER = 20.0
"""Seconds without an answer after which a node counts as dead."""

RESET_TIMEOUT = 180.0
"""Seconds that a node may take to wipe its disk and power off."""


class ProtectedError(UntouchedError):
    """Hetzner would not delete the servers, or does not tell. After every other UntouchedError, a pool is deleted all the same."""


def leaving_order(nodes: Iterable[PlannedNode]) -> list[PlannedNode]:
    """Workers before control planes, the highest index of a pool first."""
    return sorted(nodes, key=lambda node: (node.role == ROLE_CONTROL_PLANE, node.pool, -node.index))


def let_leave(
    removed: Sequence[PlannedNode],
    cluster: DrainInputs,
    *,
    recorded: Sequence[Endpoint],
    staying: Sequence[PlannedNode] = (),
) -> None:
    """
    Let nodes leave; the error names each that did not, and why.

    Args:
        recorded: The control planes of the last run.
        staying: Nodes that should exist already, and remain.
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
        head = f"{len(failures)} of {len(removed)} nodes did not leave; no server was deleted:"
        fix = (
            "Remove what blocks and run `pulumi up` again, which resumes here. To keep the nodes instead, set the old "
            "number back: those that have left are rebuilt and join again."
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
    """The nodes in their order, if the control planes that stay answer, keep a quorum, and their pods can move."""
    removed, project = leaving_order(removed), Project.of(cluster.run, cluster.cluster_name)
    names = [node.name for node in removed]
    # A control plane that is yet to be created can carry nothing.
    known = {node.name for node in recorded}
    staying = [node for node in cluster.control_planes if node.name in known]
    reachable, why_silent = answering(talosctl, staying)
    if _has_no_cluster(talosctl, project, recorded, staying, reachable):
        # Nodes that are off cannot join it later either.
        for name in names:
            stop_if_interrupted(f"powering off {name}")
            project.power(name, on=False)
        return []
    if len(reachable) < len(staying):
        _refuse_without_server(project, removed, staying, recorded)
    if not reachable:
        raise UntouchedError(
            f"{', '.join(names)} cannot leave, no control plane that stays answers: {why_silent}. Nothing was touched. Check that "
            f"your address is in adminCidrs and that the control planes run, then run `pulumi up` again. {NEVER_UP}"
        )
    api = working_api(talosctl, reachable, cluster.cluster_name, names)
    if control_planes := [node.name for node in removed if node.role == ROLE_CONTROL_PLANE]:
        # etcd can spare a member only if every one that stays is there.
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
    """Whether each recorded control plane either has no server or says that it has no etcd data."""
    if etcd.may_hold_data(talosctl, reachable):
        return False
    there = project.with_server({node.name for node in recorded})
    if any(node.name in there and node not in reachable for node in staying):
        return False
    # The token of another project sees no server either.
    if not there and not any(project.owns(one) for _, one in project.namesakes()):
        return False
    # Removed ones may hold all of etcd's data, while those that stay are new and empty.
    return not etcd.may_hold_data(talosctl, [node for node in recorded if node.name in there])


def _refuse_without_server(
    project: Project,
    removed: Sequence[PlannedNode],
    staying: Sequence[Endpoint],
    recorded: Sequence[Endpoint],
) -> None:
    """Servers are created after the removal, so one that etcd needs for it takes its own run."""
    if not (names := [node.name for node in removed if node.role == ROLE_CONTROL_PLANE]):
        return
    there = project.with_server({node.name for node in recorded})
    if there and (gone := [node.name for node in staying if node.name not in there]):
        raise UntouchedError(
            f"{', '.join(names)} cannot be removed, because {', '.join(gone)} has no server. Nothing "
            f"was changed. Set controlPlanes back to {len(recorded)} and run `pulumi up --refresh`, "
            "which creates the server. Then lower controlPlanes again"
        )


def _refuse_unhealthy(
    talosctl: Talosctl, api: KubernetesApi, removed: Sequence[str], staying: Sequence[Endpoint]
) -> None:
    """Keep the removed control planes if the cluster needs them, because others are unhealthy."""
    health, names = Health(talosctl, api, staying), [node.name for node in staying]
    problem = ""

    def are_healthy() -> bool:
        nonlocal problem
        problem = ""
        if reason := health.etcd_reason(*names):
            problem = f"etcd would lose its quorum: {reason.removeprefix('etcd: ')}"
        # If none of the removed ones is Ready, as before Cilium is installed, nothing is lost.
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
            f"{', '.join(removed)} cannot leave, {problem}. Nothing was touched. Repair or replace "
            "that control plane first (docs/troubleshooting.md), then run `pulumi up` again"
        )


@contextmanager
def _cordoned(nodes: Sequence["RemovedNode"], urn: str | None) -> Iterator[None]:
    """Cordon all at once, so that no pod moves from one to the next. An exception uncordons them."""

    def put_back() -> None:
        for node in nodes:
            node.put_back()

    with back_on_failure(urn, ", ".join(node.name for node in nodes), put_back):
        for node in nodes:
            node.cordon()
        yield


def _leave_in_turn(nodes: Sequence["RemovedNode"], change: Change) -> list[str]:
    """Let every node leave that can, and return why the others did not. After a control plane that did not, no other is tried."""
    failures: list[str] = []
    stop = ""

    def leave(node: RemovedNode) -> bool:
        if why := stop or ("the run was interrupted" if is_interrupted() else ""):
            # An API that is silent now must not take the place of the reason.
            with suppress(ApiUnavailableError):
                node.put_back()
            failures.append(f"{node.name}: not tried, because {why}")
            return False
        wait_for_conditions(node.api, node.cluster, node.name)
        try:
            node.leave(change)
        except OxideError as error:
            failures.append(f"{node.name}: {error}{node.left_cordoned()}")
            return False
        return True

    for node in nodes:
        if not node.is_control_plane:
            leave(node)
    # Unhealthy members go first: etcd counts their missing votes until then.
    for node in sorted((one for one in nodes if one.is_control_plane), key=RemovedNode.votes):
        if not leave(node):
            stop = stop or f"{node.name} did not leave"
    return failures


class RemovedNode(ClusterNode):
    """A node that leaves. All calls go through the control planes that are `staying`."""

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
        """That of a worker is not planned: its Node object tells it."""

    def leave(self, change: Change) -> None:
        """Drain the node, take a control plane out of the load balancer and of etcd, wipe the disk, delete the Node object."""
        node = self.api.node(self.name)
        if node is None and not (self._etcd and (self._etcd.member() or self.answers())):
            # A node that is about to join would do so after it was removed.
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
        # If the kubelet has reported while the Talos API was silent, the node has pods to move, too.
        has_pods = is_registered and (
            lives or self.api.last_report(self.name) not in (None, reported)
        )
        # Other nodes may have failed since the first check, and a PVC may have been created.
        found = wait_for_removal(self.api, [self.name], change, self.urn)
        # A PDB that keeps a pod ends the removal with an error.
        is_drained = has_pods and self.drain(found)
        if self._etcd:
            self.set_balancer_target(on=False)
            self._etcd.end(by_itself=lives and self.votes())
        if not lives:
            what = "etcd and Kubernetes" if self.is_control_plane else "Kubernetes"
            log_warning(
                self.urn, f"{self.name} does not answer: it is removed from {what} without a reset"
            )
        # Graceful, a control plane would try to leave etcd once more and not power off when it cannot.
        if lives and self._reset(graceful=is_drained and not self.is_control_plane):
            self._wait_off()
        power_off(self.project, self.name, self._etcd)

    def _lives(self) -> bool:
        """Whether the node itself answers: Hetzner gives the address of a worker that is gone to the next server."""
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
                f"it answered, and then no more for {DEAD_AFTER:.0f} s ({silent}); run `pulumi up` again"
            ) from None
        text = f"another machine has the address of {self.name} by now: {self._address}"
        log_warning(self.urn, text)
        return False

    def _reset(self, *, graceful: bool) -> bool:
        """Ask the node to wipe its disk and power off, and return whether it has accepted."""
        stop_if_interrupted("wiping its disk")
        log_progress(self.urn, f"wiping the disk of {self.name}")
        try:
            # Through several control planes if it has to be: a reset may begin twice.
            self._machine().ask(
                "reset",
                # Talos' own drain would wait for what ours has given up.
                f"--graceful={str(graceful).lower()}",
                "--reboot=false",
                "--system-labels-to-wipe=STATE",
                "--system-labels-to-wipe=EPHEMERAL",
                "--wait=false",
                timeout=60,
            )
        except TalosError as error:
            # The disk goes with the server; the cluster itself needs nothing more from this node.
            log_warning(self.urn, f"{self.name} is not wiped: {error}")
            return False
        return True

    def _wait_off(self) -> None:
        """
        Wait until Hetzner shows the server as off, or the reset has failed.

        A silent Talos API proves nothing: Talos stops it before the wipe, and reboots if that fails.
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
            log_warning(self.urn, f"{self.name} is not wiped: it has rebooted and rejoined etcd")

    def _is_off(self) -> bool:
        servers = self.project.servers([self.name])
        own = [one for one in servers if node_name(one.name, one.labels) == self.name]
        return bool(own) and all(one.status == one.STATUS_OFF for one in own)

    def left_cordoned(self) -> str:
        """What to add to the reason why it did not leave."""
        with suppress(ApiUnavailableError):
            if (node := self.api.node(self.name)) and node.is_cordoned:
                return "; the node stays cordoned"
        return ""

    def votes(self) -> bool:
        """Whether it has a healthy etcd member."""
        return self._etcd is not None and self._etcd.is_healthy()

    def answers(self) -> bool:
        """Whether a Talos API answers at its address."""
        return self._machine().silent_reason() is None

    def _machine(self) -> TalosNode:
        return TalosNode(self._talosctl, self.name, self._address, self._staying)
