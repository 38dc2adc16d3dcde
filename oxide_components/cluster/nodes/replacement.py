"""The turns of `oxide replace`. Running the command again resumes an interrupted replacement."""

from collections.abc import Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, replace

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.hetzner.server_losses import losses_of
from oxide_components.cluster.scheduling.forecast import Forecast
from oxide_components.cluster.storage.local_data import config_reader
from oxide_components.common.facts.nodes import WantedNode, access_condition
from oxide_components.common.process.progress import (
    WaitTimeoutError,
    log_warning,
    stop_if_interrupted,
)
from oxide_components.errors import Form, OxideError, UntouchedError

from .actions import rebuild
from .actions.managed_node import ManagedNode
from .connection import RESTORE
from .inputs import NodeInputs
from .journal import Do, Entry, digest
from .loop import Loop
from .node_props import NodeProps
from .observer import Turn
from .polling import is_api_down, wait_for
from .servers import Servers
from .view import Goal

QUORUM_TIMEOUT = 60.0
"""Seconds to wait for the other etcd members to be healthy, for example after an election."""

_AFTER_TIMEOUT = (
    ". Check that {condition}, and repair the control planes. If the quorum is lost, {restore}"
)


@dataclass(frozen=True, kw_only=True)
class Target:
    """A node to replace."""

    props: NodeInputs
    wanted: WantedNode
    location: str
    recorded: NodeProps | None
    """The outputs of its `Node` resource. None if no update has reached this server."""
    is_bootstrapped: bool = True
    retains_address: bool = False
    """Whether its primary IP has the option `retain_on_delete`."""
    form: Form = "stack"


@dataclass(frozen=True, kw_only=True)
class Loss:
    """The data that erasing a node destroys. PVCs are named as `namespace/name`."""

    volumes: Set[str] | None = None
    """The volumes on its local disk. None if the Kubernetes API is unreachable."""
    maybe_local: Sequence[str] = ()
    at_hetzner: Sequence[str] = ()
    """Messages about what is lost with the server, if that is deleted."""


def refuse_running_worker(node: ManagedNode) -> None:
    """Call this if the Kubernetes API is down: the gate then holds a worker unless it is off."""
    if node.endpoint or (server := node.server()).status == "off":
        return
    raise UntouchedError(
        f"The Kubernetes API does not answer, so {node.name} cannot be drained, and Oxide cannot "
        "tell whether it is down. Nothing was changed. To stop it without a drain, run "
        f"`hcloud server poweroff {server.id}`, and then repeat this command"
    )


class Replacement:
    """Reinstalls Talos on a node's server, or deletes the server so that it can be recreated."""

    def __init__(self, talosctl: Talosctl, target: Target) -> None:
        self._talosctl = talosctl
        self._target = target
        self._node = ManagedNode(talosctl, KubernetesApi(target.props.kubeconfig), target.props)
        self._node.wanted = target.wanted
        self.name = self._node.name

    def check(self, *, new_server: bool) -> Loss:
        """Raise UntouchedError if the node cannot be replaced safely."""
        node = self._node
        wanted = self._target.wanted
        recorded = self._target.recorded
        try:
            self._loop(None, agreed_volumes=None).await_gate(self.name, Do.REBUILD, QUORUM_TIMEOUT)
        except OxideError as error:
            stop_if_interrupted("the replacement")
            fix = ""
            if isinstance(error, WaitTimeoutError):
                condition = access_condition(node.props.control_planes)
                fix = _AFTER_TIMEOUT.format(condition=condition, restore=RESTORE)
            verb = "replaced" if new_server else "rebuilt"
            raise UntouchedError(f"{node.name} cannot be {verb}: {error}{fix}") from None
        if not new_server:
            rebuild.checked(node)
        if recorded and recorded.held and wanted.talos_version != recorded.talos_version:
            text = f"gets Talos {wanted.talos_version} now, although {recorded.held} is set"
            log_warning(node.urn, f"{node.name} {text}")
        at_hetzner = losses_of(node.server()) if new_server else []
        with suppress(ApiUnavailableError):
            if not is_api_down(node.api, self.name):
                config_of = config_reader(self._talosctl, node.props.control_planes, wanted.config)
                data = Forecast(node.api, config_of=config_of).removal([self.name]).local_data
                return Loss(
                    volumes=set(data.volumes),
                    maybe_local=data.doubtful_claims,
                    at_hetzner=at_hetzner,
                )
        refuse_running_worker(node)
        return Loss(at_hetzner=at_hetzner)

    def hangs(self) -> bool:
        """Return whether the node is neither Ready nor reachable through its Talos API."""
        with suppress(ApiUnavailableError):
            if (kube_node := self._node.api.node(self.name)) and kube_node.is_ready:
                return False
        return self._node.machine.silent_reason() is not None

    def erase(self, *, new_server: bool, agreed: Loss) -> None:
        self._loop(Goal.DELETE if new_server else Goal.REBUILD, agreed_volumes=agreed.volumes).run()

    def finish(self, *, has_api: bool) -> bool:
        """
        Update the rebuilt node, because its image may have an older Talos.

        Return True once it is in service. Return False once it has booted, if it cannot become
        Ready without `pulumi up`: the Kubernetes API is down, or Cilium may not be installed yet.
        """
        node = self._node
        recorded = self._target.recorded
        node.went_down = True
        node.wait_booted()
        if recorded is None or not has_api:
            if node.endpoint:
                what = f"{node.name} to join etcd"
                timeout = node.props.node_timeout
                wait_for(what, node.urn, timeout, lambda: node.health.etcd_reason(node.name))
            return False
        # Leave a type change to `pulumi up`: the desired type may be sold out.
        type_ = node.server().server_type.name
        wanted = replace(self._target.wanted, server_type=type_, is_held=False)
        node.attempts.tried.clear()
        turn = Turn(
            props=node.props,
            goal=Goal.UPDATE,
            wanted=wanted,
            recorded=replace(recorded.view, journal=Entry()),
            is_new=True,
            reads_schematic=wanted.pins_schematic,
        )
        Loop(self._talosctl, node.props, [turn]).run()
        if digest(recorded.reached) == digest(wanted):
            Servers(node.props).close_journal(node.name, node.props.server_id)
        return True

    def _loop(self, goal: Goal | None, *, agreed_volumes: Set[str] | None) -> Loop:
        props = self._target.props
        wanted = self._target.wanted
        turn = Turn(props=props, goal=goal, wanted=wanted, agreed_volumes=agreed_volumes)
        return Loop(self._talosctl, props, [turn])
