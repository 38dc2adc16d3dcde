"""The actions that give a node its machine config and its taints."""

import time
from contextlib import suppress
from functools import partial

from oxide_components.clients.kubernetes.drain import drain
from oxide_components.clients.talos.controllers import failures_of
from oxide_components.clients.talos.node_api import is_lost
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.cluster.machine_config.config_diff import summary
from oxide_components.cluster.machine_config.volume_changes import for_running_node
from oxide_components.cluster.nodes import config_change, config_keys, taints
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.steps import config_changes, new_evicting_taints, restarts_etcd
from oxide_components.cluster.nodes.traffic.handover import TrafficHandover
from oxide_components.cluster.scheduling.forecast import Forecast
from oxide_components.common.process.progress import comes_true

from .managed_node import ManagedNode

SETTLE = 2.0
"""Seconds for Talos to pass a new config on to its services."""

ETCD_STOP_TIMEOUT = 60.0
"""Seconds for Talos to stop etcd. It kills a process that takes longer to end."""


def checked(node: ManagedNode) -> str:
    """Return the config to send. Raise if it would harm the node."""
    live = node.view.config or ""
    if not config_changes(node.view, node.wanted):
        return live
    config = for_running_node(live, node.wanted.config)
    config_change.refuse(node.props, live, config)
    return config


def set_installer(node: ManagedNode) -> None:
    _send(node, checked(node))


def apply(node: ManagedNode) -> None:
    """Apply the config without a reboot. If Talos asks for one, nothing changes."""
    config = checked(node)
    keys = config_changes(node.view, node.wanted)
    node.report(f"applying {summary(keys) or 'its config'}")
    node.record(Do.APPLY, is_configured=True, old_failures=_old_failures(node))
    node.applied_keys += keys
    set_taints(node)
    stops_etcd = restarts_etcd(node.view, node.wanted)
    # An API server uses only the etcd member on its own node.
    if stops_etcd or config_keys.restarts_api_server(keys):
        node.leave_load_balancer()
    old_etcd = _etcd_spec(node) if stops_etcd else None
    if not _send(node, config):
        return
    time.sleep(SETTLE)
    if old_etcd:
        # The old process must not pass the health checks. Talos restarts none for equal arguments.
        node.report("restarting etcd")
        comes_true(lambda: _etcd_spec(node) not in (old_etcd, None), ETCD_STOP_TIMEOUT)
    if config_keys.can_cut_off_kubelet(keys) or not keys:
        before = node.view.node if config_keys.restarts_kubelet(keys) else None
        node.sign_of_life = node.health.sign_of_life(
            node.name, before.reported_at if before else None
        )


def _etcd_spec(node: ManagedNode) -> str | None:
    """Return what etcd runs with, or None. Talos changes it once the old process has ended."""
    with suppress(TalosError):
        return node.machine.ask("get", "etcdservicespecs", "-o", "json")
    return None


def _old_failures(node: ManagedNode) -> str:
    """Return what failed before the change. A retry must not count its own first attempt."""
    entry = node.view.journal
    if entry and entry.configured_in:
        return entry.old_failures
    # The log must not keep a broken node from getting the config that repairs it.
    with suppress(TalosError):
        return ".".join(failure.tag for failure in failures_of(node.machine))
    return ""


def _send(node: ManagedNode, config: str) -> bool:
    is_applied = node.machine.apply(config)
    node.attempts.asks_for_reboot = not is_applied
    return is_applied


def stage(node: ManagedNode) -> None:
    """Prepare a restart. Until the next boot, the node keeps reporting its old config."""
    view = node.view
    config = checked(node)
    has_config = bool(config) and (config != view.config or view.was_configured_in_this_boot)
    node.record(Do.REBOOT, is_configured=has_config)
    if config:
        set_taints(node)
    node.leave_load_balancer()
    try:
        if has_config:
            node.machine.apply(config, staged=True)
    except TalosError as error:
        # The running Talos can reject documents that only the new one knows. The config is then
        # applied after the reboot.
        if is_lost(error) or not view.has_unbooted_talos:
            raise


def evict(node: ManagedNode) -> None:
    """
    Evict the pods that do not tolerate the new NoExecute taints.

    Also evict pods that fit nowhere else: the taints would delete them regardless of PDBs.
    """
    stays = partial(taints.survives, taints=new_evicting_taints(node.view, node.wanted))
    handover = TrafficHandover(node.api, node.props, node.name)
    if not node.view.is_down and Do.DRAIN not in node.view.since(Do.CORDON):
        # The node stays in the load balancers, because its other pods keep running.
        handover.await_takeover(stays, Forecast(node.api).restart(node.name))
    timeout = node.props.drain_timeout
    drain(node.api, node.name, timeout, node.urn, stays=stays, evicted=handover.pods.evicted)


def set_taints(node: ManagedNode) -> None:
    """Update a worker's taints. Call this first: only the old config shows which are Oxide's."""
    view = node.view
    live = node.view.config or ""
    if not (view.is_control_plane or node.has_taints):
        recorded = view.recorded.config if view.recorded else ""
        is_certain = view.journal is None
        before = [live, recorded or live]
        after = node.wanted.config or live
        taints.replace(
            node.api, node.name, node.urn, before=before, after=after, certain=is_certain
        )
    node.has_taints = True
