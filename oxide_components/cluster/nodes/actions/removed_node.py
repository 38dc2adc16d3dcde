"""
The three actions that remove a node, in order. Each can be repeated.

1. `cordon` marks the node unschedulable.
2. `drain_if_up` evicts its pods, with `ClusterNode.drain_for_good` in `cluster_node`.
3. `remove` takes a control plane out of etcd, wipes the node's disk with `talosctl reset`, powers
   its server off, and deletes its Node object. A node that does not answer is not wiped.

None of them deletes the server. Pulumi does that at the end of the run.
"""

from dataclasses import replace

from oxide_components.clients.kubernetes.api import ApiUnavailableError
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.cluster.nodes import journal
from oxide_components.cluster.nodes.inputs import NodeInputs
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.cluster.nodes.user_conditions import wait_for_conditions
from oxide_components.cluster.scheduling.forecast import Forecast
from oxide_components.cluster.scheduling.refusals import wait_for_removal
from oxide_components.common.facts.naming import node_name
from oxide_components.common.process.progress import (
    comes_true,
    log_progress,
    log_warning,
    stop_if_interrupted,
    wait_until,
)
from oxide_components.errors import OxideError

from .cluster_node import ClusterNode, undo_on_failure
from .etcd_membership import Membership, power_off

DEAD_AFTER = 20.0
"""Seconds after which a silent node is removed without a reset."""

RESET_TIMEOUT = 180.0
"""Seconds to wait for a node to wipe its disk and power off."""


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
