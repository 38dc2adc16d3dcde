"""Waits for a node to answer, boot and become healthy, and returns it to service."""

import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner_client import by_id
from oxide_components.engine.progress import comes_true, is_interrupted, log_progress, log_warning
from oxide_components.errors import OxideError
from oxide_components.facts.nodes import Endpoint
from oxide_components.hetzner.api import explained
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.objects import KubeNode
from oxide_components.nodes.cluster_node import ClusterNode
from oxide_components.nodes.health import Health
from oxide_components.nodes.observation import Observed, Power
from oxide_components.nodes.waiting import wait_for
from oxide_components.talos import etcd
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.talosctl import Talosctl, TalosError

from .inputs import NodeInputs
from .mark import set_mark
from .revival import Revival

ANSWER_TIMEOUT = 60.0
"""Seconds that a node that is to be changed may take to answer."""

BOOT_PATIENCE = 60.0
"""Seconds without an answer after which Hetzner is asked whether a new server runs at all."""

DOWN_AFTER = 20.0
"""Seconds that a node has to stay down before it passes the gates."""

JOIN_PATIENCE = 180.0
"""Seconds that a member may be without a name once it was seen: etcd knows it, and it is yet to start. After that it counts as abandoned."""


class WatchedNode(ClusterNode):
    """A node with its Talos API and its health checks."""

    def __init__(self, talosctl: Talosctl, props: NodeInputs, *, is_new: bool = False) -> None:
        super().__init__(KubernetesApi(props.kubeconfig), props, props.node_name)
        self.talosctl, self.props = talosctl, props
        self.is_control_plane = props.is_control_plane
        self.endpoint = next((one for one in props.control_planes if one.name == self.name), None)
        self.machine = TalosNode(talosctl, self.name, props.private_address, props.control_planes)
        self.health = Health(talosctl, self.api, props.control_planes)
        self._revival = Revival(talosctl, self.api, self.machine, self.endpoint, self.urn)
        self.is_new = is_new
        """The server is new under this name, so that nothing runs on it yet."""
        self.is_down = False
        """It is out of service already. It passes the gates, and may be without an API."""
        self.was_awaited = False
        """A boot has taken all of its time, so that another wait is of no use."""
        self.boot_id = ""
        """The last boot that was seen. Its kubelet has to report it before the node is healthy."""
        self._sign_of_life: Callable[[], str | None] | None = None

    def server(self) -> BoundServer | None:
        """Return its server, or None if Hetzner does not have it."""
        with explained(self.name):
            found: BoundServer | None = by_id(self.project.client.servers, self.props.server_id)
        return found

    def restart(self) -> None:
        """Reboot the node and wait until it has booted."""
        self.say("rebooting")
        self.machine.reboot()
        self.went_down = True
        self.wait_booted()

    def note_boot(self) -> None:
        """Find out with which boot a node runs that is about to go down."""
        wait_for(f"{self.name} to report its boot ID", self.urn, ANSWER_TIMEOUT, self._read_boot)

    def _read_boot(self) -> None:
        self.boot_id = self.machine.boot_id()

    def wait_booted(self) -> None:
        """Wait until the node runs with a different boot than the last one that was seen."""
        if before := self.boot_id:
            # A report from the new boot is the better sign.
            self._sign_of_life = None

        def reason() -> str | None:
            self._read_boot()
            return None if self.boot_id != before else "has not restarted yet"

        self.was_awaited = True
        try:
            wait_for(f"{self.name} to boot", self.urn, self.props.node_timeout, reason)
        except OxideError as error:
            raise self.silent_error(str(error)) from None
        self.was_awaited = False

    def await_boot(self) -> None:
        """The same for a node that was down, which has other steps left if it does not boot."""
        try:
            self.wait_booted()
        except OxideError:
            if is_interrupted() or not self.is_down:
                raise

    def await_first_boot(self) -> None:
        """Wait for a new server, unless it is off or gone."""
        if self.boot_id or self.was_awaited or self._answers_within(BOOT_PATIENCE):
            return
        if (server := self.server()) and server.status != "off":
            self.wait_booted()

    def node(self) -> KubeNode | None:
        """The Node object; None also where the API does not tell, as before the repair of the only control plane."""
        with suppress(ApiUnavailableError):
            return self.api.node(self.name)
        return None

    def put_back(self) -> None:
        """Let the node take pods again, if Oxide has cordoned it, and a control plane requests."""
        # In this order: whatever Hetzner answers, a healthy node is of use.
        try:
            super().put_back()
        finally:
            # Which control planes have left is not recorded: each run finds out, however the last one ended.
            if self.is_control_plane and self.set_balancer_target(on=True):
                self.say(f"adding it to load balancer {self.props.load_balancer}")

    def leave_load_balancer(self) -> None:
        if self.is_control_plane and self.set_balancer_target(on=False):
            self.say(f"removing it from load balancer {self.props.load_balancer}")

    def server_id(self) -> int:
        return int(self.props.server_id)

    def expect_sign_of_life(self, before: KubeNode | None) -> None:
        """Have `finish` wait for the kubelet. Pass the Node object if the kubelet may restart."""
        self._sign_of_life = self.health.sign_of_life(
            self.name, before.reported_at if before else None
        )

    def finish(self) -> None:
        """Wait until the node is healthy, with a sign of life from after its change. Put it back."""
        if not self.boot_id:
            # An earlier run may have restarted it, and the Node object still shows the old boot.
            self.wait_booted()
        node: KubeNode | None = None

        def reason() -> str | None:
            nonlocal node
            node = self.api.node(self.name) if self.is_new else self._revival.registered_node()
            if node and node.is_ready and self._sign_of_life:
                if why := self._sign_of_life():
                    return why
                self._sign_of_life = None
            return self.health.unhealthy_reason_of(self.name, node, self.boot_id)

        self._wait(reason)
        self.put_back()
        if node and node.change:
            set_mark(self.api, self.name, None)

    def wait_until_back(self) -> None:
        """
        Wait until a repaired node is no longer down, and let it take pods.

        It may not get Ready yet: in a new cluster, the bootstrap and Cilium come after repairs.
        """
        if self.is_control_plane and not etcd.may_hold_data(self.talosctl, self._existing()):
            return
        if self.is_control_plane or self.node() is not None:
            self._wait(self._down_reason)
            self.put_back()

    def _existing(self) -> list[Endpoint]:
        servers = self.project.by_node()
        return [one for one in self.props.control_planes if one.name in servers]

    def stays_down(self, observed: Observed) -> bool:
        """Whether the node is down, and not only for a moment, as after an outage of the API."""
        if self.is_new or not observed.is_down:
            return False
        is_off = observed.power in (Power.OFF, Power.GONE)
        is_taken_out = observed.node is not None and observed.node.is_taken_out
        if self.is_down or self.went_down or is_off or is_taken_out:
            return True
        self.is_down = not comes_true(self.has_recovered, DOWN_AFTER, interval=2)
        return self.is_down

    def has_recovered(self) -> bool:
        with suppress(ApiUnavailableError, TalosError):
            return self._down_reason() is None
        return False

    def _down_reason(self) -> str | None:
        node = self._revival.registered_node()
        if node and self.went_down and self.boot_id not in ("", node.boot_id):
            return "its kubelet has not reported since the restart"
        found = Observed(name=self.name, is_control_plane=self.is_control_plane)
        if not (node and node.awaits_cni):
            found = found.with_node(node)
        return found.with_control_plane(self.health).down_reason

    def _wait(self, reason: Callable[[], str | None]) -> None:
        def revive() -> None:
            if self._revival.start_services():
                # The id of the new boot is not known yet.
                self.boot_id = ""

        cause = partial(self.health.cause, self.machine)
        wait_for(self.name, self.urn, self.props.node_timeout, reason, revive, cause)

    def revive(self, observed: Observed) -> None:
        """Start what Talos has given up on a control plane that another node is waiting for."""
        self._revival.start_services()
        if observed.is_registered is False and observed.is_voting and observed.serves_api:
            comes_true(lambda: self._revival.registered_node() is not None, ANSWER_TIMEOUT)
        elif observed.is_voting is False and observed.is_registered and observed.config:
            self.clear_stale_member()

    def clear_stale_member(self) -> None:
        """Remove what an earlier server of this name has left in etcd; the new one cannot join beside it."""
        me, left_out = self.endpoint, (self.name, *self.props.skip_nodes)
        if me is None:
            return
        others = [node for node in self.props.control_planes if node.name not in left_out]
        first_seen: dict[str, float] = {}

        def reason() -> str | None:
            if etcd.holds_data(self.talosctl, me):
                return None
            # In this order: a node that is found as a member first and without data then cannot have joined in between.
            # On the others etcd may be yet to start, where the cluster is new.
            member = etcd.member_of(etcd.members_of_any(self.talosctl, [*others, me]), me)
            if member is None or etcd.holds_data(self.talosctl, me):
                return None
            now = time.monotonic()
            if not member.name and now < first_seen.setdefault(member.id, now) + JOIN_PATIENCE:
                return "its member of etcd has not started"
            if reasons := etcd.unhealthy_reasons(self.talosctl, others):
                why = "; ".join(reasons)
                return f"the etcd member of its earlier server cannot be removed: {why}"
            log_warning(self.urn, f"{self.name}: the etcd member of its earlier server is removed")
            etcd.remove_member(self.talosctl, others[0], member)
            return None

        if others:
            wait_for(f"{self.name} to join etcd", self.urn, self.props.node_timeout, reason)

    def _answers_within(self, seconds: float) -> bool:
        def answers() -> bool:
            try:
                if self.is_new:
                    # Of a new server this is needed anyway.
                    self._read_boot()
                else:
                    self.machine.ask("version")
            except TalosError:
                self.say(f"waiting for {self.name} to respond")
                return False
            return True

        return comes_true(answers, seconds)

    def answers_soon(self) -> bool:
        """Wait for an answer. A node that an earlier run has restarted gets the rest of its time."""
        if self._answers_within(ANSWER_TIMEOUT):
            return True
        node = self.node()
        if node is None or not node.is_marked:
            return False
        rest = self.props.node_timeout - max(node.not_ready_for, ANSWER_TIMEOUT)
        return rest > 0 and self._answers_within(rest)

    def silent_error(self, reason: str) -> OxideError:
        if is_interrupted():
            return OxideError(f"{reason}. It may still be booting: leave it running")
        if not (self.is_control_plane or self._has_quorum()):
            return OxideError(
                f"{reason}. Nodes are reached through the control planes, and none of these is "
                "healthy. Repair them first: `oxide diagnose` names the problem"
            )
        reset = f"`hcloud server reset {self.props.server_id}`"
        fix = f"give it a new system with `oxide replace {self.name}`, or set rollout.skipNodes"
        if self.is_control_plane and not self._has_quorum():
            # A rebuild needs the quorum of the others.
            fix = "restore a snapshot of etcd (docs/backups.md, 'All control planes are lost')"
        return OxideError(
            f"{reason}. Its console at Hetzner may tell why. If a setting is the cause, revert it. "
            f"Otherwise a reset may bring it back ({reset}); if not, {fix}"
        )

    def _has_quorum(self) -> bool:
        """Whether another control plane has a healthy member of etcd, which needs a leader."""
        others = (one.name for one in self.props.control_planes if one.name != self.name)
        return any(not self.health.etcd_reason(name) for name in others)

    def gone_error(self) -> OxideError:
        return OxideError(
            f"the server {self.props.server_id} of {self.name} does not exist in this Hetzner "
            "project. If it was deleted, `pulumi up --refresh` creates a new one"
        )

    def say(self, text: str) -> None:
        """Show what is going on beside the resource."""
        log_progress(self.urn, text)
