"""Describe a node's planned change, from the steps that its recorded view calls for."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.machine_config.config_diff import summary
from oxide_components.cluster.machine_config.volume_changes import (
    encrypted_volumes,
    for_running_node,
)
from oxide_components.cluster.nodes.config_keys import (
    changes_manifests,
    is_unnoticed,
    keys_for_reboot,
)
from oxide_components.cluster.nodes.disk_key import depends_on_uuid
from oxide_components.cluster.nodes.extensions import (
    desired_schematic,
    schematic_to_install,
    with_extensions,
)
from oxide_components.cluster.nodes.inputs import NodeInputs
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.steps import (
    config_changes,
    needs_system,
    new_evicting_taints,
    restarts,
    restarts_etcd,
    steps,
)
from oxide_components.cluster.nodes.view import NodeView
from oxide_components.cluster.run_data.caches import Outages, Reported
from oxide_components.common.facts.image_factory import EMPTY_SCHEMATIC
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.common.process.progress import log_warning
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError
from oxide_components.settings.policy import never_failing

from .announcement import MAY_RESTART, Effect, PlannedChange

_MOST_SILENT: Final = 3
"""After that many silent nodes, a preview assumes a closed firewall and asks no others."""


def _effect(todo: Sequence[Do], recorded: NodeView, wanted: WantedNode) -> Effect:
    if restarts(todo):
        return Effect.REBOOTED
    if Do.EVICT in todo:
        return Effect.DRAINED
    if restarts_etcd(recorded, wanted):
        return Effect.ETCD_RESTARTED
    return Effect.UNCERTAIN if wanted.config and not recorded.config else Effect.SERVING


def planned_changes(
    node: NodeInputs, recorded: NodeView, wanted: WantedNode
) -> Iterator[PlannedChange]:
    """Yield the changes of a node's server type, Talos and config."""
    todo = steps(recorded, wanted)
    effect = _effect(todo, recorded, wanted)
    if Do.CHANGE_TYPE in todo:
        yield PlannedChange(
            effect,
            f"{recorded.server_type} -> {wanted.server_type}, keeping its disk size, billed at the "
            "new type's current price",
        )
    if Do.INSTALL in todo:
        yield PlannedChange(effect, upgrade_text(recorded, wanted))
    before, after = recorded.config, wanted.config
    if after and not before:
        text = "its current config is not in the state, so the update checks it"
        yield PlannedChange(effect, f"{text}, and {MAY_RESTART}")
    # Compare the strings first: they are usually equal, and parsing configs is slow.
    elif after and before and before != after:
        is_deferred = _warn_of_encryption(node, for_running_node(before, after), after)
        if (keys := config_changes(recorded, wanted)) or is_deferred:
            description = _config_text(node, recorded, wanted, keys)
            yield PlannedChange(Effect.SERVING if description is None else effect, description)
        if effect == Effect.DRAINED and restarts_etcd(recorded, wanted):
            yield PlannedChange(Effect.ETCD_RESTARTED, "etcd restarts")


def upgrade_text(recorded: NodeView, wanted: WantedNode) -> str | None:
    # The version is unknown in a preview if it comes from another stack's cluster.
    if not is_known(wanted.talos_version):
        return None
    parts = []
    if recorded.talos_version != wanted.talos_version:
        parts.append(f"Talos {recorded.talos_version} -> {wanted.talos_version}")
    if recorded.schematic != desired_schematic(recorded, wanted):
        if wanted.schematic_id != EMPTY_SCHEMATIC:
            parts.append(f"schematic {wanted.schematic_id[:8]}...")
        elif recorded.schematic or not parts:
            parts.append("without system extensions")
    return ", ".join(parts) or None


def with_running_schematic(
    node: NodeInputs, before: NodeInputs, recorded: NodeView, wanted: WantedNode
) -> NodeView:
    """Ask a node that may get another Talos. Raise now if its update would stop."""
    outages = Outages.of(node)
    values = node.talosconfig, wanted.schematic_id, wanted.schematic_source
    can_ask = node.talosconfig and outages.silent_nodes < _MOST_SILENT
    if not (can_ask and all(map(is_known, values)) and needs_system(recorded, wanted)):
        return recorded
    try:
        with Talosctl(node.talosconfig) as talosctl:
            address = before.private_address
            machine = TalosNode(talosctl, node.node_name, address, before.control_planes)
            running = machine.extensions(QUICK_API_TIMEOUT)
    except OxideError:
        outages.silent_nodes += 1
        return recorded
    seen = with_extensions(replace(recorded, recorded=recorded, wanted=wanted), running)
    if needs_system(seen, wanted):
        schematic_to_install(seen, wanted)
    return seen


def _config_text(
    node: NodeInputs, recorded: NodeView, wanted: WantedNode, keys: list[str]
) -> str | None:
    """Describe the changed keys. Return None if no running service reads them."""
    if changes_manifests(keys):
        # Talos updates existing objects only during `talosctl upgrade-k8s`.
        text = (
            "the manifests have changed. Talos creates their new objects, but does not update "
            "objects that already exist. Update those with `kubectl apply`"
        )
        Reported.of(node).warn_once(node.urn, text)
    for_reboot = keys_for_reboot(
        keys, recorded.talos_version, is_control_plane=node.is_control_plane
    )
    noticed = [key for key in keys if not is_unnoticed([key])]
    description = summary(list(dict.fromkeys([*for_reboot, *noticed]))) if noticed else ""
    if new_taints := new_evicting_taints(recorded, wanted):
        names = ", ".join(f"{taint['key']}:NoExecute" for taint in new_taints)
        return f"{description}; pods that do not tolerate the taint {names} are evicted first"
    return description if noticed else None


def _warn_of_encryption(node: NodeInputs, applied: str, wanted: str) -> bool:
    """Warn if the encryption of the system disk changes, and return whether it does."""
    if encrypted_volumes(applied) == encrypted_volumes(wanted):
        return False
    log_warning(
        node.urn,
        f"the new encryption settings take effect only when the system disk of {node.node_name} "
        f"is erased. If you want them, run `oxide replace {node.node_name}` after this update "
        "(docs/talos.md, 'Encrypting the system disks')",
    )
    return True


@never_failing()
def warn_of_type_change(node: NodeInputs, config: str) -> None:
    """Warn if the disk's key depends on the server's UUID, which may change with the type."""
    if depends_on_uuid(config):
        Reported.of(node).warn_once(
            node.urn,
            "an encrypted node may be unable to unlock its disk after the type change. The disk's "
            "key is derived from the server's UUID, and it is untested whether Hetzner keeps the "
            "UUID. If a node does not come back, see docs/talos.md, 'Changing the type of an "
            "encrypted node'",
        )
