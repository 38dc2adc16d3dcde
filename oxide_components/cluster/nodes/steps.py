"""The steps from one node's view to its desired state, for updates, previews and `oxide status`."""

from collections.abc import Iterable
from typing import Final

from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.scheduling import Taint
from oxide_components.cluster.machine_config.config_diff import changed_keys
from oxide_components.cluster.machine_config.volume_changes import for_running_node
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.settings.patches.newer_documents import unreadable_parts

from . import taints
from .config_keys import keys_for_etcd_restart, keys_for_reboot
from .extensions import desired_schematic
from .journal import Do
from .view import RESTARTS, Goal, NodeView, Power

TAKE_OUT: Final = (Do.PREPARE, Do.CORDON, Do.DRAIN)


def steps(node: NodeView, wanted: WantedNode) -> list[Do]:
    """Return the actions that the node needs, with at most one drain and one restart."""
    change_type = [Do.CHANGE_TYPE] if needs_type(node, wanted) else []
    if node.power == Power.OFF:
        return change_type or [Do.START]
    if node.config is None:
        return [*TAKE_OUT, *change_type] if change_type else []
    keys = config_changes(node, wanted)
    reboot_keys = keys_for_reboot(keys, node.talos_version, is_control_plane=node.is_control_plane)
    needs_reboot = bool(reboot_keys or (keys and node.asks_for_reboot))
    # Send even an unchanged config, to overwrite one that an unfinished change has staged.
    apply = [Do.APPLY] if keys or node.was_configured_in_this_boot else []
    evict = [Do.EVICT] if new_evicting_taints(node, wanted) else []
    install = [Do.INSTALL] if needs_system(node, wanted) else []
    reinstall = [Do.REINSTALL] if node.has_unbooted_talos and not install else []
    if not (needs_reboot or install or change_type):
        cordon = [Do.PREPARE, Do.CORDON] if evict else []
        return [*reinstall, *cordon, *evict, *apply]
    restart = [*TAKE_OUT, *evict, *install, *(change_type or [Do.REBOOT])]
    # The old config of a node that is down may keep it from pulling the Talos installer.
    applies_first = node.is_down and keys and not needs_reboot
    if applies_first and not unreadable_parts(wanted.config, node.talos_version):
        return [*reinstall, *apply, *restart]
    return [*reinstall, *restart]


def restarts(actions: Iterable[str]) -> bool:
    return any(do in RESTARTS for do in actions)


def restarts_etcd(node: NodeView, wanted: WantedNode | None) -> bool:
    """Return whether `Do.APPLY` would stop the node's etcd member."""
    if not (node.is_control_plane and wanted):
        return False
    return bool(keys_for_etcd_restart(config_changes(node, wanted), node.talos_version))


def needs_type(node: NodeView, wanted: WantedNode) -> bool:
    return node.server_type is not None and not wanted.accepts(node.server_type)


def needs_system(node: NodeView, wanted: WantedNode) -> bool:
    """Return whether the node needs another Talos version or schematic, and is not paused."""
    has_version = node.talos_version in (None, wanted.talos_version)
    has_schematic = node.schematic in (None, desired_schematic(node, wanted))
    return not wanted.is_held and not (has_version and has_schematic)


def config_changes(node: NodeView, wanted: WantedNode) -> list[str]:
    """Return the config keys that differ, except the Kubernetes versions."""
    if not node.config or not wanted.config or node.config == wanted.config:
        return []
    return changed_keys(node.config, for_running_node(node.config, wanted.config))


def is_spared(node: NodeView, wanted: WantedNode, pod: Pod) -> bool:
    """Return whether a pod keeps running, because the node only gets taints that it tolerates."""
    if node.goal == Goal.NEW_ADDRESS or restarts(steps(node, wanted)):
        return False
    new_taints = new_evicting_taints(node, wanted)
    return bool(new_taints) and taints.survives(pod, new_taints)


def new_evicting_taints(node: NodeView, wanted: WantedNode) -> list[Taint]:
    """Return the NoExecute taints that the desired config adds to a node that may run pods."""
    if node.is_registered is not None and not node.is_ready:
        return []
    if not (wanted_taints := taints.evicting(wanted.config)):
        return []
    current_taints = node.node.taints if node.node else taints.evicting(node.config or "")
    return taints.added(wanted_taints, current_taints)
