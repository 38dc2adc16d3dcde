"""Compute the steps that take a node from its observed to its desired state. No side effects."""

from collections.abc import Sequence
from enum import StrEnum

from oxide_components.facts.nodes import WantedNode
from oxide_components.formats.newer_documents import unreadable_parts
from oxide_components.talos.config_diff import changed_keys, reboot_keys
from oxide_components.talos.volume_changes import for_running_node, waits_for_boot

from .observation import Observed, Power


class Step(StrEnum):
    """
    One operation of a node update, such as a drain or a reboot. The `Turn` class executes the
    steps.
    """

    WAIT = "wait for the node to answer"
    START = "start the server"
    APPLY = "apply the config"
    DRAIN = "drain the node"
    INSTALL = "install Talos"
    STAGE = "stage the config"
    CHANGE_TYPE = "change the server type"
    REBOOT = "reboot the node"


def steps(observed: Observed, wanted: WantedNode, *, never_started: bool = False) -> list[Step]:
    """
    Return the steps that bring a node to its desired state, with at most one drain and one restart.

    The list is empty if the node is up to date. If the node is unreachable, the steps only try to
    make it reachable; the caller must then observe the node and call this function again. Set
    `never_started` if Oxide has a record that the cluster has not worked since this server was
    created or got its type, so that no API can report on the node.
    """
    new_type = [Step.CHANGE_TYPE] if needs_type(observed, wanted) else []
    if observed.power == Power.OFF:
        return new_type or [Step.START]
    if observed.config is None:
        may_shut_down = new_type and _is_known_down(observed, never_started=never_started)
        return [Step.DRAIN, *new_type] if may_shut_down else [Step.WAIT]
    needed = [observed.power, observed.server_type, observed.talos_version]
    if None in needed or (wanted.needs_schematic and observed.schematic is None):
        return [Step.WAIT]

    keys = config_changes(observed, wanted)
    needs_reboot = bool(keys_for_reboot(keys, is_control_plane=observed.is_control_plane))
    # Always send a config after an unfinished change, to overwrite any config that the change has
    # staged for the next boot.
    has_config = bool(keys) or wanted.is_unfinished
    install = [Step.INSTALL] if needs_system(observed, wanted) else []
    if not (needs_reboot or install or new_type):
        return [Step.APPLY] * has_config
    # If the node is down, apply the new config first: the old config may prevent the node from
    # pulling the Talos installer image.
    is_applied = has_config and observed.is_down and not needs_reboot
    is_applied = is_applied and not unreadable_parts(wanted.config, observed.talos_version)
    return [
        *[Step.APPLY] * is_applied,
        Step.DRAIN,
        *install,
        *[Step.STAGE] * (has_config and not is_applied),
        *(new_type or [Step.REBOOT]),
    ]


def _is_known_down(observed: Observed, *, never_started: bool) -> bool:
    """
    Return whether there is evidence that a node with an unreachable Talos API is down.

    A missing response is not evidence: a healthy node behind a firewall does not respond either.
    """
    if observed.serves_api or (observed.node and observed.node.is_ready):
        return False
    return observed.is_registered is not None or never_started


def needs_type(observed: Observed, wanted: WantedNode) -> bool:
    """
    Return whether the server has to change its type.

    That is the case if its current type is known, and is neither the desired type nor one of the
    fallback types.
    """
    return observed.server_type is not None and not wanted.accepts(observed.server_type)


def needs_system(observed: Observed, wanted: WantedNode) -> bool:
    """
    Return whether the node needs a different Talos version or schematic.

    Always False while the node's Talos upgrade is paused.
    """
    if wanted.is_held:
        return False
    if observed.talos_version not in (None, wanted.talos_version):
        return True
    return wanted.needs_schematic and observed.schematic not in (None, wanted.schematic_id)


def config_changes(observed: Observed, wanted: WantedNode) -> list[str]:
    """Return the config keys that differ between the running and the desired config.

    Kubernetes versions are ignored, because the Kubernetes upgrade changes them separately.
    """
    live = observed.config
    if live is None or not wanted.config or live == wanted.config:
        return []
    return changed_keys(live, for_running_node(live, wanted.config))


def keys_for_reboot(keys: Sequence[str], *, is_control_plane: bool) -> list[str]:
    """
    Return the changed machine config keys in `keys` that take effect only after a reboot.

    Oxide needs its own list of these keys, because Talos does not report them reliably. Talos reads
    the settings for etcd, volumes and workload isolation only at boot, but accepts changes to them
    without asking for a reboot. Since version 1.14, it does not ask for a reboot for any key.
    """
    found = [*reboot_keys(keys), *filter(waits_for_boot, keys)]
    found += [key for key in keys if key.startswith("SecurityProfileConfig")]
    if is_control_plane:
        found += [key for key in keys if f"{key}.".startswith("cluster.etcd.")]
    return found
