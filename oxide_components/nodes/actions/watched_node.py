"""Wait for a node to respond, boot and become healthy, and return it to service."""

import time
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial

from hcloud.servers import BoundServer

from oxide_components.engine.progress import comes_true, is_interrupted, log_progress, log_warning
from oxide_components.errors import OxideError
from oxide_components.hetzner.api import explained
from oxide_components.hetzner_client.client import by_id
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.objects import KubeNode
from oxide_components.nodes import journal, unreachable
from oxide_components.nodes.health import Health
from oxide_components.nodes.inputs import NodeInputs
from oxide_components.nodes.mark import set_mark
from oxide_components.nodes.observation import Observed, Power
from oxide_components.nodes.waiting import wait_for
from oxide_components.talos import etcd
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.startup import running_api_server
from oxide_components.talos.talosctl import Talosctl, TalosError

from .cluster_node import ClusterNode
from .revival import Revival

ANSWER_TIMEOUT = 60.0
"""Seconds to wait for a node's Talos API to respond before the node is changed."""

POWER_CHECK_AFTER = 60.0
"""
Seconds to wait for a new server's Talos API to respond. After that time, Oxide asks Hetzner whether
the server is powered on.
"""

DOWN_AFTER = 20.0
"""
Seconds to wait for an unhealthy node to recover by itself.

After that time, the node counts as down, and Oxide updates it without waiting for the other nodes
to be healthy.
"""

JOIN_TIMEOUT = 180.0
"""
Seconds to wait for a control plane's etcd member that has been added to etcd but has never started.

After that time, Oxide assumes that the member belongs to the node's previous server, and removes
it.
"""


class WatchedNode(ClusterNode):
    """A node during an update, with methods that wait for it to boot and become healthy."""

    def __init__(self, talosctl: Talosctl, props: NodeInputs, *, is_new: bool = False) -> None:
        super().__init__(KubernetesApi(props.kubeconfig), props, props.node_name)
        self.talosctl, self.props = talosctl, props
        self.is_control_plane = props.is_control_plane
        self.endpoint = next((one for one in props.control_planes if one.name == self.name), None)
        self.machine = TalosNode(talosctl, self.name, props.private_address, props.control_planes)
        self.health = Health(talosctl, self.api, props.control_planes)
        self._revival = Revival(talosctl, self.api, self.machine, self.endpoint, self.urn)
        self.is_new = is_new
        """Whether the server was just created, so that no pods run on it yet."""
        self.is_down = False
        """
        Whether the node is already down. The update of such a node does not wait for the other
        nodes to be healthy, and tolerates an unreachable Kubernetes API.
        """
        self.was_awaited = False
        """Whether a wait for the node's boot has timed out, so that waiting again is pointless."""
        self.boot_id = ""
        """
        The boot ID that was last read from Talos. The node counts as healthy only once its Node
        object shows the same ID.
        """
        self.keeps_mark = False
        """Whether `finish` leaves the `oxide/change` annotation for a later run to remove."""
        self.unfinished: str | None = None
        """The `journal.Action` that the server's label recorded when it was last read."""
        self._sign_of_life: Callable[[], str | None] | None = None

    def server(self) -> BoundServer | None:
        """Return the node's Hetzner server, or None if it does not exist."""
        with explained(self.name):
            found: BoundServer | None = by_id(self.project.client.servers, self.props.server_id)
        self.unfinished = journal.unfinished(found)
        return found

    @property
    def never_started(self) -> bool:
        """Whether the cluster has not worked since this server was created or got its type."""
        if self.unfinished == journal.Action.TYPE_CHANGE:
            return self.is_only_control_plane
        return self.unfinished == journal.Action.BOOTSTRAP

    @property
    def is_only_control_plane(self) -> bool:
        return [one.name for one in self.props.control_planes] == [self.name]

    def record(self, action: journal.Action | None) -> None:
        """Set or remove the server's `unfinished` label."""
        journal.record(self.server(), action)
        self.unfinished = action

    def restart(self) -> None:
        """Reboot the node and wait until it has booted."""
        self.say("rebooting")
        self.machine.reboot()
        self.went_down = True
        self.wait_booted()

    def note_boot(self) -> None:
        """Read the node's boot ID before a restart, so that the new boot can be detected."""
        wait_for(f"{self.name} to report its boot ID", self.urn, ANSWER_TIMEOUT, self._read_boot)

    def _read_boot(self) -> None:
        self.boot_id = self.machine.boot_id()

    def wait_booted(self) -> None:
        """Wait until the node reports a boot ID that differs from the last known one."""
        if before := self.boot_id:
            # After a reboot, `finish` need not wait for a renewal of the kubelet's lease. The new
            # boot ID on the Node object already proves that the kubelet works.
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
        """
        Wait until the node has booted.

        Unlike `wait_booted`, this method does not raise on timeout if the node was already down
        before the update. The caller can then try another way to repair the node.
        """
        try:
            self.wait_booted()
        except OxideError:
            if is_interrupted() or not self.is_down:
                raise

    def await_first_boot(self, types: Collection[str]) -> None:
        """
        Wait for a new server to boot, unless it is powered off or deleted.

        Do not wait either if its type is not one of the desired `types`: that may be why it does
        not boot.
        """
        if self.boot_id or self.was_awaited or self._answers_within(POWER_CHECK_AFTER):
            return
        server = self.server()
        if server and server.status != "off" and server.server_type.name in types:
            self.wait_booted()

    def node(self) -> KubeNode | None:
        """Return the Node object, or None if it is missing or the Kubernetes API is unreachable."""
        with suppress(ApiUnavailableError):
            return self.api.node(self.name)
        return None

    def put_back(self) -> None:
        """
        Return the node to service.

        Uncordon it if Oxide cordoned it. If it is a control plane, add it to the API load balancer.
        """
        # Uncordon first, so that the node can run pods even if the call to Hetzner fails.
        try:
            super().put_back()
        finally:
            # The state does not record whether the node was removed from the load balancer, so
            # always check at Hetzner.
            if self.is_control_plane and self.set_balancer_target(on=True):
                self.say(f"adding it to load balancer {self.props.load_balancer}")

    def leave_load_balancer(self) -> None:
        if self.is_control_plane and self.set_balancer_target(on=False):
            self.say(f"removing it from load balancer {self.props.load_balancer}")

    def server_id(self) -> int:
        return int(self.props.server_id)

    def expect_sign_of_life(self, before: KubeNode | None) -> None:
        """
        Make the next call of `finish` wait until the kubelet shows that it still works, for example
        by renewing its lease.

        If the config change may restart the kubelet, pass the Node object from before the change as
        `before`. `finish` then requires a new node status or several regular lease renewals,
        because a crash-looping kubelet also renews its lease at each start.
        """
        self._sign_of_life = self.health.sign_of_life(
            self.name, before.reported_at if before else None
        )

    def finish(self) -> None:
        """
        Complete the node's update.

        Wait until the node is healthy and its kubelet has contacted the API server since the
        change. Then return the node to service, and remove the `oxide/change` annotation, which
        marks the change as unfinished.
        """
        if not self.boot_id:
            # Read the boot ID from Talos: if an earlier run restarted the node, the Node object may
            # still show the old one.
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
        if node and node.change and not self.keeps_mark:
            set_mark(self.api, self.name, None)
        if self.unfinished:
            self.record(None)

    def wait_until_back(self) -> None:
        """
        Wait until a node that was down has recovered after its repair, then return it to service.

        A node that is NotReady only because it has no CNI plugin counts as recovered. In a new
        cluster, repairs run before etcd is bootstrapped and before Cilium is installed, so the node
        could not become Ready.
        """
        if self.awaits_bootstrap():
            return
        if self.is_control_plane or self.node() is not None:
            self._wait(self._down_reason)
            self.put_back()

    def awaits_bootstrap(self) -> bool:
        """Return whether this is a control plane of a cluster in which no node has etcd data."""
        if not self.is_control_plane:
            return False
        servers = self.project.by_node()
        existing = [one for one in self.props.control_planes if one.name in servers]
        return not etcd.may_have_data(self.talosctl, existing)

    def stays_down(self, observed: Observed) -> bool:
        """
        Return whether the node is down according to `observed`, and does not recover by itself.

        If the outage may be brief, such as an API server restart, wait up to `DOWN_AFTER` seconds
        for the node to recover. Raise if the node may only be unreachable from this machine.
        """
        if self.is_new or not observed.is_down:
            return False
        is_off = observed.power in (Power.OFF, Power.GONE)
        is_cordoned_by_oxide = observed.node is not None and observed.node.is_cordoned_by_oxide
        if self.is_down or self.went_down or is_off or is_cordoned_by_oxide:
            return True
        is_unseen = self.is_control_plane and observed.is_registered is None
        container = running_api_server(self.machine) if is_unseen else ""
        if comes_true(self.has_recovered, DOWN_AFTER, interval=2):
            return False
        if container and self._seems_cut_off(container):
            raise OxideError(
                f"the Kubernetes API does not answer this machine, although Talos shows that etcd "
                f"and the API server run on {self.name}. Check that adminCidrs and your network "
                "allow TCP port 6443. If a setting has broken the API server, revert it, run "
                f"`hcloud server poweroff {self.props.server_id}`, and then `pulumi up`"
            )
        self.is_down = True
        return True

    def _seems_cut_off(self, container: str) -> bool:
        """Return whether nothing but a missing response suggests that the API server is down."""
        # Compare the containers, because a crashing API server also runs for a moment.
        if running_api_server(self.machine) != container or self.health.etcd_reason(self.name):
            return False
        return not (self.health.api_reason(self.name) or "").startswith("HTTP 5")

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
                # The node is rebooting, and its new boot ID is not known yet.
                self.boot_id = ""

        cause = partial(self.health.cause, self.machine)
        wait_for(self.name, self.urn, self.props.node_timeout, reason, revive, cause)

    def revive(self, observed: Observed) -> None:
        """
        Try to recover this node without changing its config, because another node's update is
        waiting for it.

        This restarts its failed services. It also makes the kubelet register again if the Node
        object is missing, or removes an etcd member that the node's previous server left behind.
        """
        self._revival.start_services()
        if observed.is_registered is False and self._could_register(observed):
            comes_true(lambda: self._revival.registered_node() is not None, ANSWER_TIMEOUT)
        elif observed.is_voting is False and observed.is_registered and observed.config:
            self.clear_stale_member()

    def _could_register(self, observed: Observed) -> bool:
        if self.is_control_plane:
            return bool(observed.is_voting and observed.serves_api)
        # A restart would only delay a new worker that is still pulling the kubelet image.
        with suppress(TalosError):
            return self.machine.service("kubelet").is_running
        return False

    def clear_stale_member(self) -> None:
        """
        Remove an etcd member left by an earlier server of this node, so that the new server can
        join.
        """
        me, left_out = self.endpoint, (self.name, *self.props.skip_nodes)
        if me is None:
            return
        others = [node for node in self.props.control_planes if node.name not in left_out]
        first_seen: dict[str, float] = {}

        def reason() -> str | None:
            if etcd.has_data(self.talosctl, me):
                return None
            # Check for etcd data again after listing the members. If the node has joined in the
            # meantime, it has data now, and its member is not mistaken for a stale one. Ask this
            # node for the members too: in a new cluster, etcd may not run on the other control
            # planes yet.
            member = etcd.member_of(etcd.members_of_any(self.talosctl, [*others, me]), me)
            if member is None or etcd.has_data(self.talosctl, me):
                return None
            now = time.monotonic()
            if not member.name and now < first_seen.setdefault(member.id, now) + JOIN_TIMEOUT:
                return "its etcd member has not started"
            if reasons := etcd.unhealthy_reasons(self.talosctl, others):
                why = "; ".join(reasons)
                return (
                    "the etcd member of its previous server must be removed first, which needs "
                    f"healthy etcd on the other control planes: {why}"
                )
            log_warning(self.urn, f"{self.name}: removing the etcd member of its previous server")
            etcd.remove_member(self.talosctl, others[0], member)
            return None

        if others:
            wait_for(f"{self.name} to join etcd", self.urn, self.props.node_timeout, reason)

    def _answers_within(self, seconds: float) -> bool:
        def answers() -> bool:
            try:
                if self.is_new:
                    # For a new server, probe by reading the boot ID, which is needed later anyway.
                    self._read_boot()
                else:
                    self.machine.ask("version")
            except TalosError:
                self.say(f"waiting for {self.name} to respond")
                return False
            return True

        return comes_true(answers, seconds)

    def await_answer(self) -> None:
        """
        Wait up to a minute for the node's Talos API to respond.

        If the node has Oxide's cordon annotation, an earlier run may have restarted it, and it may
        still be booting. In that case, keep waiting until the node has been NotReady for
        `rollout.nodeTimeout`.
        """
        if self._answers_within(ANSWER_TIMEOUT):
            return
        if (node := self.node()) and node.has_cordon_annotation:
            rest = self.props.node_timeout - max(node.not_ready_for, ANSWER_TIMEOUT)
            if rest > 0:
                self._answers_within(rest)

    def silent_error(self, reason: str) -> OxideError:
        if is_interrupted():
            return OxideError(f"{reason}. The node may still be booting: leave it running")
        fix = ""
        with suppress(OxideError):
            if server := self.server():
                me = unreachable.Failed(name=self.name, server=server, was_restarted=self.went_down)
                fix = unreachable.advice(self.talosctl, self.api, self.props, me)
        return OxideError(f"{reason}. {fix or '`oxide diagnose` shows the problem'}")

    def gone_error(self) -> OxideError:
        return OxideError(
            f"the server {self.props.server_id} of {self.name} does not exist in this Hetzner "
            "project. If it was deleted, `pulumi up --refresh` creates a new one"
        )

    def say(self, text: str) -> None:
        """Show a progress message next to the resource in Pulumi's output."""
        log_progress(self.urn, text)
