"""
The executor: records an action in the journal, and carries it out. It decides nothing.

`_ACTIONS` maps each action to its function. The actions of a node that leaves are in
`removal`.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.nodes import disk_key
from oxide_components.cluster.nodes.decision import Action, announced_state
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.observer import Turn
from oxide_components.cluster.nodes.staying import restart_forecast
from oxide_components.cluster.nodes.steps import restarts, steps
from oxide_components.cluster.nodes.view import RESTARTS, RETURNS, Goal, NodeView, Power
from oxide_components.errors import OxideError

from . import (
    config_effect,
    etcd_membership,
    machine_config,
    public_address,
    readiness,
    rebuild,
    server_type,
    talos_upgrade,
)
from .cluster_node import undo_or_warn
from .managed_node import ManagedNode
from .new_authorities import follow_up

CHANGES: Final = (Do.APPLY, Do.INSTALL, *RESTARTS)


@dataclass(repr=False)
class Executor:
    """Carries out the actions of one turn."""

    talosctl: Talosctl
    api: KubernetesApi
    turn: Turn

    @cached_property
    def _node(self) -> ManagedNode:
        return ManagedNode(self.talosctl, self.api, self.turn.props)

    def execute(self, action: Action, view: NodeView) -> None:
        if view.goal == Goal.REMOVE:
            self.turn.removal_actions[action.do]()
            return
        self._node.see(view, announced_state(view))
        if action.do != Do.STOP:
            _ACTIONS[action.do](self._node)
        elif view.power != Power.GONE and view.is_talos_silent:
            raise self._node.silent_error(action.why)
        else:
            # A config that would harm the node is the better reason: no reboot can help.
            machine_config.checked(self._node)
            raise OxideError(action.why)

    def undo(self, view: NodeView, failed: Do, error: OxideError) -> OxideError:
        """Return a node to service if it failed before it went down. Return the error to report."""
        node = self._node
        if view.goal == Goal.REMOVE or node.went_down or failed in (Do.AWAIT, *RETURNS):
            return error
        node.see(view, announced_state(view))
        if node.has_installed:
            try:
                talos_upgrade.reinstall(node)
            except OxideError as reinstall_error:
                error = OxideError(f"{error}. {reinstall_error}")
        begun = {*view.since(*RETURNS), failed}
        has_left_service = view.is_cordoned_by_oxide or Do.APPLY in begun
        if Do.CORDON in begun or (has_left_service and not view.is_down):
            undo_or_warn(node.urn, node.name, node.put_back)
        return error


def _prepare(node: ManagedNode) -> None:
    todo = steps(node.view, node.wanted)
    if node.view.goal not in (Goal.REBUILD, Goal.DELETE, Goal.NEW_ADDRESS):
        if Do.CHANGE_TYPE in todo:
            server_type.prepare(node)
        if node.view.config:
            machine_config.checked(node)
            if restarts(todo) and not node.view.looks_down:
                config_effect.refuse_fatal_restart(node)
        if Do.INSTALL in todo:
            talos_upgrade.prepare(node)
    readiness.for_conditions(node)


def _cordon(node: ManagedNode) -> None:
    node.record(Do.CORDON)
    node.cordon()


def _drain(node: ManagedNode) -> None:
    restart = restart_forecast(node.api, node.props).restart(node.name)
    node.drain(restart, is_down=node.view.is_down)


def _reboot(node: ManagedNode) -> None:
    machine_config.stage(node)
    node.report("rebooting")
    node.machine.reboot()
    node.went_down = True
    node.wait_booted()


def _change_type(node: ManagedNode) -> None:
    server = server_type.checked(node)
    if node.view.power == Power.OFF:
        # A server that is off has no step `PREPARE`.
        disk_key.refuse_type_change(node.api, node.view, node.wanted)
    else:
        machine_config.stage(node)
        server_type.shut_down(node, server)
    server_type.change_and_start(node, server)


def _start(node: ManagedNode) -> None:
    node.record(Do.START)
    server_type.start(node)


def _resume(node: ManagedNode) -> None:
    etcd_membership.clear_stale_member(node.talosctl, node.props)
    if not node.view.is_new:
        talos_upgrade.resume(node)


def _revive(node: ManagedNode) -> None:
    readiness.revive(node)
    if node.view.is_voting is False and node.view.is_registered:
        etcd_membership.clear_stale_member(node.talosctl, node.props)


def _finish(node: ManagedNode) -> None:
    machine_config.set_taints(node)
    follow_up(node)
    readiness.finish(node)


def _keep(node: ManagedNode) -> None:
    node.record(Do.KEEP, is_configured=True)
    with suppress(ApiUnavailableError):
        node.put_back()


_ACTIONS: Final[Mapping[Do, Callable[[ManagedNode], None]]] = {
    Do.AWAIT: readiness.give_time,
    Do.START: _start,
    Do.RESUME: _resume,
    Do.REVIVE: _revive,
    Do.SET_INSTALLER: machine_config.set_installer,
    Do.PREPARE: _prepare,
    Do.CORDON: _cordon,
    Do.DRAIN: _drain,
    Do.EVICT: machine_config.evict,
    Do.APPLY: machine_config.apply,
    Do.INSTALL: talos_upgrade.install,
    Do.REINSTALL: talos_upgrade.reinstall,
    Do.REBOOT: _reboot,
    Do.CHANGE_TYPE: _change_type,
    Do.CHANGE_ADDRESS: public_address.change,
    Do.UNCORDON: ManagedNode.put_back,
    Do.RECOVER: readiness.recover,
    Do.FINISH: _finish,
    Do.KEEP: _keep,
    Do.REBUILD: rebuild.rebuild,
    Do.DELETE: rebuild.delete_server,
}
