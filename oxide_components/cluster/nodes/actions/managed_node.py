"""The clients and the journal with which the actions work on one node."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from hcloud.servers import BoundServer

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.nodes import journal, unreachable
from oxide_components.cluster.nodes.decision import gone_reason
from oxide_components.cluster.nodes.health import Health
from oxide_components.cluster.nodes.inputs import NodeInputs
from oxide_components.cluster.nodes.journal import ANY_BOOT, Do, Entry
from oxide_components.cluster.nodes.polling import wait_for
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.cluster.nodes.view import NodeView
from oxide_components.cluster.run_data.activity import Activity
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.common.process.progress import is_interrupted, log_progress
from oxide_components.errors import OxideError

from .cluster_node import ClusterNode


class ManagedNode(ClusterNode):
    view: NodeView
    """The view on which the current action was decided."""
    wanted: WantedNode

    def __init__(self, talosctl: Talosctl, api: KubernetesApi, props: NodeInputs) -> None:
        super().__init__(api, props, props.node_name)
        self.talosctl = talosctl
        self.props = props
        self.attempts = Activity.of(props).attempts(self.name)
        self.endpoint = next(
            (endpoint for endpoint in props.control_planes if endpoint.name == self.name), None
        )
        self.machine = TalosNode(talosctl, self.name, props.private_address, props.control_planes)
        self.health = Health(talosctl, api, props.control_planes)
        self.boot_id = ""
        self.went_down = False
        """Whether a shutdown or reboot has begun, after which a failure leaves it cordoned."""
        self.applied_keys: list[str] = []
        self.has_taints = False
        self.has_installed = False
        """Whether this turn may have installed a Talos that is not booted yet."""
        self.sign_of_life: Callable[[], str | None] | None = None
        """Returns why the kubelet is not known to work with its new config."""
        self._entry: Entry | None = None

    def see(self, view: NodeView, wanted: WantedNode) -> None:
        self.view = view
        self.wanted = wanted
        self.boot_id = view.boot_id
        self._entry = self._entry or view.journal
        self.went_down |= view.was_restarted

    def record(self, do: Do, *, is_configured: bool = False, **fields: str) -> None:
        """Write the journal. `is_configured` says that the action sends the node a config."""
        entry = self._entry or Entry()
        boot = journal.boot_tag(self.boot_id)
        if entry.action == Do.BOOTSTRAP and do != Do.FINISH:
            # Only the bootstrap ends that entry, which is the evidence for a type change.
            do = Do.BOOTSTRAP
        for name in ("configured_in", "installed_in"):
            if getattr(entry, name) == ANY_BOOT and (boot or do != Do.KEEP):
                fields.setdefault(name, boot)
        fields.setdefault("own_schematic", entry.own_schematic or self.view.own_schematic[:8])
        if is_configured:
            fields["configured_in"] = boot or ANY_BOOT
        self._write(replace(entry, action=do, goal=journal.digest(self.wanted), **fields))

    def _write(self, entry: Entry) -> None:
        Servers(self.props).keep(self.props.server_id, journal.write(self.server(), entry))
        self._entry = entry

    def server(self) -> BoundServer:
        if server := Servers(self.props).fetched(self.name, self.props.server_id):
            return server
        raise OxideError(gone_reason(self.name, self.props.server_id))

    def server_id(self) -> int:
        return int(self.props.server_id)

    def put_back(self) -> None:
        """Uncordon the node if Oxide cordoned it, and add a control plane to the load balancer."""
        # Uncordon first, so that the node can run pods even if the call to Hetzner fails.
        try:
            super().put_back()
        finally:
            if self.endpoint and self.set_balancer_target(on=True):
                self.report(f"adding it to load balancer {self.props.load_balancer}")

    def leave_load_balancer(self) -> None:
        if self.endpoint and self.set_balancer_target(on=False):
            self.report(f"removing it from load balancer {self.props.load_balancer}")

    def wait_booted(self) -> None:
        """Wait until the node reports a boot ID that differs from the last known one."""
        before = self.boot_id
        # The new boot ID on the Node object will prove that the kubelet works.
        self.sign_of_life = None

        def reason() -> str | None:
            self.boot_id = self.machine.boot_id()
            return None if self.boot_id != before else "has not restarted yet"

        try:
            wait_for(f"{self.name} to boot", self.urn, self.props.node_timeout, reason)
        except OxideError as error:
            raise self.silent_error(str(error)) from None

    def silent_error(self, reason: str) -> OxideError:
        if is_interrupted():
            return OxideError(f"{reason}. The node may still be booting: leave it running")
        fix = ""
        with suppress(OxideError):
            me = unreachable.Failed(
                name=self.name, server=self.server(), was_restarted=self.went_down
            )
            fix = unreachable.advice(self.talosctl, self.api, self.props, me)
        return OxideError(f"{reason}. {fix or '`oxide diagnose` shows the problem'}")

    def report(self, text: str) -> None:
        log_progress(self.urn, text)
