"""The turns of `oxide replace --new-address`. Running the command again resumes the change."""

from contextlib import suppress

from oxide_components.clients.hetzner.api import explained
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.talos.blocked_address import explanation, probe
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.hetzner.deletion_refusals import is_protected
from oxide_components.cluster.hetzner.project import public_address
from oxide_components.common.facts.naming import LABEL_STACK
from oxide_components.common.process.progress import comes_true, stop_if_interrupted
from oxide_components.errors import OxideError, UntouchedError

from . import journal
from .actions import readiness
from .actions.managed_node import ManagedNode
from .actions.public_address import swap_of
from .loop import Loop
from .observer import Turn
from .polling import is_api_down
from .replacement import Target, refuse_running_worker
from .view import Goal, NodeView

PROBE_TIMEOUT = 120.0
"""Seconds for a node that has just booted to get an answer from the registry."""


class NewAddress:
    """Restarts a node with a different public IPv4 address."""

    def __init__(self, talosctl: Talosctl, target: Target) -> None:
        self._talosctl = talosctl
        self._target = target
        self._node = ManagedNode(talosctl, KubernetesApi(target.props.kubeconfig), target.props)
        self.name = self._node.name
        self.swap = swap_of(self._node)

    def check(self) -> str:
        """Return a sentence that says what the change does. Raise if it is impossible."""
        name = self.name
        server = self._node.server()
        begun = self.swap.addresses()
        old = server.public_net.primary_ipv4
        if not (old or begun):
            raise UntouchedError(
                f"{name} has no public IP address. A registry sees the address of its NAT gateway: "
                f"{explanation(name, '').fix}"
            )
        if not (self._target.props.is_control_plane or self._target.is_bootstrapped):
            raise UntouchedError(
                f"{name} cannot get a new IP address before the control planes have started. Run "
                "`pulumi up` first"
            )
        if any(swap.is_new and (not old or old.id == swap.address.id) for swap in begun):
            return f"This finishes the change of the IP address of {name}."
        if not self._node.endpoint and is_api_down(self._node.api, name):
            refuse_running_worker(self._node)
        text = f"This drains {name}, if it is running, and restarts it with a new IP address."
        if not old:
            return text
        with explained(name):
            is_deleted = self.swap.is_own(old) and not is_protected(old)
        fate = "is kept, and is still billed"
        if is_deleted and not self._target.retains_address:
            fate = "is deleted"
        return f"{text} Its primary IP {public_address(server)} {fate}."

    def change(self) -> None:
        """Return once the server is on and has the new address."""
        node = self._node
        server = self._node.server()
        labels = {k: v for k, v in server.labels.items() if k not in (journal.LABEL, LABEL_STACK)}
        stop_if_interrupted(f"changing the IP address of {self.name}")
        if self.swap.reserve(server, labels).assignee_id == server.id and server.status != "off":
            return
        turn = Turn(props=node.props, goal=Goal.NEW_ADDRESS, wanted=self._target.wanted)
        try:
            Loop(self._talosctl, node.props, [turn]).run()
        except OxideError:
            with suppress(OxideError):
                self.swap.cancel(node.server())
            raise

    def finish(self) -> str:
        """Return the node to service, and return its address. Raise if that is blocked too."""
        node = self._node
        server = self._node.server()
        view = NodeView(name=self.name, is_control_plane=node.props.is_control_plane)
        node.see(view.with_server(server), self._target.wanted)
        node.went_down = True
        node.wait_booted()
        node.record(journal.Do.START)
        if self._is_blocked():
            self.swap.end()
            raise OxideError(
                f"registry.k8s.io also blocks the new IP address {public_address(server)} of "
                f"{self.name}. Its old address stays reserved and billed until a new one works, so "
                "that Hetzner does not hand it out again. The IPv6 address stays the same, and may be "
                "blocked too: in that case, use a mirror (docs/talos.md, 'Using a registry mirror')"
            )
        if self._target.is_bootstrapped:
            readiness.recover(node)
        return public_address(server)

    def _is_blocked(self) -> bool:
        answer = None

        def has_answer() -> bool:
            nonlocal answer
            answer = probe(self._node.machine)
            return answer is not None

        self._node.report(f"checking whether {self._node.name} can pull images")
        comes_true(has_answer, PROBE_TIMEOUT, interval=2)
        return bool(answer)
