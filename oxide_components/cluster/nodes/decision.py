"""
The decision: a pure function from the view of a cluster to the next action.

`steps` lists what one node needs, and `gate` says whether an action is safe now.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from oxide_components.cluster.machine_config.config_diff import summary
from oxide_components.common.facts.nodes import WantedNode, recreation_command

from . import gate
from .config_keys import is_unnoticed
from .journal import Do
from .steps import (
    TAKE_OUT,
    config_changes,
    needs_system,
    needs_type,
    restarts,
    restarts_etcd,
    steps,
)
from .view import REPAIRS, REPLACEMENTS, RESTARTS, RETURNS, ClusterView, Goal, NodeView, Power

type Need = Do | str | None
"""An action, the reason to stop, or None if there is nothing to do."""


@dataclass(frozen=True)
class Action:
    do: Do
    node: str
    why: str = ""
    """The reason for `Do.STOP`."""
    refusal: gate.Refusal | None = None
    """Set if the action has to wait."""


def next_action(cluster: ClusterView) -> Action | None:
    """Return what to do next, or None if every node that has a turn has reached its goal."""
    actions = []
    for action in needed_actions(cluster):
        refusal = gate.refusal(cluster, cluster.node(action.node), action.do)
        actions.append(replace(action, refusal=refusal))
    # Change all nodes before waiting for one: a control plane may need another one to recover.
    actions.sort(key=lambda action: (action.refusal is not None, action.do == Do.RECOVER))
    return actions[0] if actions else None


def needed_actions(cluster: ClusterView) -> Iterator[Action]:
    """Yield the next action of each node that has a turn, most urgent first, safe or not."""
    yield from _removal([node for node in cluster.nodes if node.goal == Goal.REMOVE])
    for node in sorted(cluster.nodes, key=_turn_order):
        need: Need = None
        if node.goal in REPLACEMENTS:
            need = _replacement(node)
        elif node.goal == Goal.NEW_ADDRESS:
            need = _new_address(cluster, node)
        elif node.goal in REPAIRS and node.wanted and not node.error:
            need = _repair(cluster, node, node.wanted)
        elif node.goal == Goal.UPDATE:
            need = _update(cluster, node, announced_state(node))
        if isinstance(need, Do):
            yield Action(need, node.name)
        elif need:
            yield Action(Do.STOP, node.name, need)


def _turn_order(node: NodeView) -> tuple[bool, bool]:
    """
    Return the sort key of a node's turn.

    Control planes come first. A voting member can restart only once the others are back.
    """
    return not node.is_control_plane, bool(node.is_voting)


def announced_state(node: NodeView) -> WantedNode:
    """Return the desired state, but keep a manual change that the preview did not show."""
    wanted = node.wanted
    if wanted is None:
        raise ValueError(f"{node.name} has no desired state")
    if node.recorded is None or node.recorded.journal:
        return wanted
    if node.server_type and not needs_type(node.recorded, wanted):
        wanted = replace(wanted, fallback_types=[node.server_type])
    return replace(wanted, is_held=not needs_system(node.recorded, wanted))


def gone_reason(name: str, server_id: str) -> str:
    return (
        f"the server {server_id} of {name} does not exist in this Hetzner project. If it was "
        f"deleted, `{recreation_command(name)}` creates a new one"
    )


def _removal(leaving: Sequence[NodeView]) -> Iterator[Action]:
    """Cordon all nodes first, so that no pod moves to another one that leaves."""
    remaining = [node for node in leaving if Do.REMOVE not in node.tried]
    for node in remaining:
        # Somebody may have uncordoned the node, or it may have registered since.
        if Do.CORDON not in node.tried or (node.node and not node.node.is_cordoned):
            yield Action(Do.CORDON, node.name)
            return
    if remaining:
        node = remaining[0]
        yield Action(Do.REMOVE if Do.DRAIN in node.since(Do.CORDON) else Do.DRAIN, node.name)


def _replacement(node: NodeView) -> Do | None:
    erase = Do.REBUILD if node.goal == Goal.REBUILD else Do.DELETE
    if erase in node.tried:
        return None
    if node.looks_down and not node.is_down:
        return Do.AWAIT
    return _first_untried(node, [*TAKE_OUT, erase])


def _new_address(cluster: ClusterView, node: NodeView) -> Need:
    if Do.CHANGE_ADDRESS in node.tried:
        return None
    if node.power == Power.OFF:
        return Do.CHANGE_ADDRESS
    if node.power != Power.ON:
        return gone_reason(node.name, node.server_id)
    if (node.looks_down or node.config is None) and Do.AWAIT not in node.tried:
        return Do.AWAIT
    if node.config is None and not gate.is_known_down(cluster, node):
        return (
            f"{node.name} does not answer: {node.talos_error}. If you know that it is "
            f"down, run `hcloud server poweroff {node.server_id}` first"
        )
    return _first_untried(node, [*TAKE_OUT, Do.CHANGE_ADDRESS])


def _repair(cluster: ClusterView, node: NodeView, wanted: WantedNode) -> Do | None:
    """Update a node that is down. Its own turn reports what this leaves undone."""
    need: Need = None
    if node.journal and node.journal.action == Do.REMOVE:
        need = _readmission(cluster, node, wanted)
    elif node.looks_down or node.was_restarted:
        need = _repair_of_down(cluster, node, wanted)
    elif _fixes_controller_manager(node, wanted):
        need = Do.APPLY
    if isinstance(need, Do):
        return need
    if Do.APPLY in node.since(*RETURNS) or node.was_restarted:
        can_recover = cluster.is_bootstrapped and node.config is not None
        return Do.RECOVER if can_recover and (node.is_control_plane or node.node) else None
    # A cordon of a failed run would block the updates of the other nodes.
    is_stale = node.is_cordoned_by_oxide and not node.looks_down
    return Do.UNCORDON if is_stale and Do.UNCORDON not in node.tried else None


def _repair_of_down(cluster: ClusterView, node: NodeView, wanted: WantedNode) -> Need:
    if any(_did_not_boot(peer) for peer in cluster.pool_peers(node)):
        # The change may be what keeps that node from booting.
        return None
    if node.power == Power.OFF and not _should_start(cluster, node):
        return None
    todo = steps(node, wanted)
    # Only the node's own turn knows whether the preview has announced a restart for its settings.
    stops = restarts(todo) or restarts_etcd(node, wanted)
    is_unannounced = node.was_healthy and node.power == Power.ON and stops
    if (todo or node.was_restarted or node.was_configured_in_this_boot) and not is_unannounced:
        return _change(cluster, node, wanted)
    others_wait = any(peer.is_voting and peer.looks_down for peer in cluster.control_planes)
    is_needed = node.goal == Goal.UNBLOCK or (node.is_control_plane and others_wait)
    return Do.REVIVE if is_needed and node.config and Do.REVIVE not in node.tried[-1:] else None


def _did_not_boot(node: NodeView) -> bool:
    return node.is_talos_silent and any(do in (Do.REBOOT, Do.CHANGE_TYPE) for do in node.tried)


def _should_start(cluster: ClusterView, node: NodeView) -> bool:
    """Return whether to start a server that may have been powered off on purpose."""
    if node.goal == Goal.UNBLOCK or node.journal:
        return True
    first_name = min(peer.name for peer in cluster.control_planes)
    return node.is_control_plane and (node.name == first_name or node.is_registered is None)


def _fixes_controller_manager(node: NodeView, wanted: WantedNode) -> bool:
    """
    Return whether the config may repair a crashing controller manager without a restart.

    The Helm releases need the controller manager before any node has its turn.
    """
    if not node.has_crashing_controller_manager or Do.APPLY in node.tried:
        return False
    keys = config_changes(node, wanted)
    has_fix = any(key.startswith("cluster.controllerManager") for key in keys)
    return has_fix and steps(node, wanted) == [Do.APPLY]


def _update(cluster: ClusterView, node: NodeView, wanted: WantedNode) -> Need:
    if node.power == Power.GONE:
        return gone_reason(node.name, node.server_id)
    if node.journal and node.journal.action == Do.REMOVE:
        return _readmission(cluster, node, wanted)
    if _changes_only_installer(node, wanted):
        return None if Do.SET_INSTALLER in node.tried else Do.SET_INSTALLER
    need = _change(cluster, node, wanted)
    is_finished = Do.FINISH in node.since(Do.APPLY, Do.CORDON, *RESTARTS)
    # A node that has rolled back returns to service before the run stops.
    if not is_finished and (need is None or _has_rolled_back(node, wanted)):
        return Do.FINISH
    return need


def _changes_only_installer(node: NodeView, wanted: WantedNode) -> bool:
    if node.recorded is None or node.recorded.journal or node.journal or node.asks_for_reboot:
        return False
    if Do.SET_INSTALLER in node.tried:
        return True
    return steps(node, wanted) == [Do.APPLY] and is_unnoticed(config_changes(node, wanted))


def _readmission(cluster: ClusterView, node: NodeView, wanted: WantedNode) -> Do | str:
    """
    Decide on a wanted node whose removal has begun. The record alone erases nothing.

    A wiped server is rebuilt, because it would boot with the config from its creation.
    """
    if node.power == Power.ON and node.config is None and Do.AWAIT not in node.tried:
        # Talos stops its API before it wipes the disk and powers off.
        return Do.AWAIT
    members = [member.name for member in cluster.members or ()]
    has_left_etcd = node.is_control_plane and bool(members) and node.name not in members
    # While the local volumes are unknown, the gate holds the rebuild.
    if not (node.power == Power.OFF or has_left_etcd) or node.local_volumes:
        return Do.KEEP
    if not wanted.config:
        return f"{node.name} has to be rebuilt; run `pulumi up` without --target"
    return Do.REBUILD


def _change(cluster: ClusterView, node: NodeView, wanted: WantedNode) -> Need:
    todo = steps(node, wanted)
    if Do.CHANGE_TYPE in todo and Do.CHANGE_TYPE in node.tried:
        return node.error or f"{node.name} stays {node.server_type}"
    if node.power == Power.OFF and node.journal and node.journal.action == Do.CHANGE_ADDRESS:
        # The server may have no public IP address now.
        return f"{node.name} is off: run `oxide replace {node.name} --new-address` again"
    if node.power == Power.OFF:
        is_fresh = todo[0] not in node.since(*RETURNS)
        return todo[0] if is_fresh else f"{node.name} does not answer: its server is off"
    if node.config is None:
        return _change_of_silent(cluster, node, todo)
    return _alarm_reason(node, wanted) or _change_of_running(cluster, node, wanted, todo)


def _change_of_running(
    cluster: ClusterView, node: NodeView, wanted: WantedNode, todo: list[Do]
) -> Need:
    if _has_rolled_back(node, wanted):
        return _rollback_reason(node, wanted)
    is_untouched = {Do.APPLY, Do.CORDON}.isdisjoint(node.since(*RETURNS))
    if todo and is_untouched and node.looks_down and not (node.is_down or node.is_new):
        return Do.AWAIT
    if _may_have_leftovers_in_etcd(node) and cluster.is_bootstrapped:
        return Do.RESUME
    if _reads_config_at_boot(node):
        if node.tried[-1] == Do.APPLY:
            # The config may repair the node, which then needs a drain before any restart.
            return Do.AWAIT
        if not restarts(todo):
            todo = [*todo, *TAKE_OUT, Do.REBOOT]
    if restarts(todo) and (reason := _no_restart_reason(node, wanted)):
        return reason
    return _no_etcd_restart_reason(node, wanted) or _first_untried(node, todo)


def _change_of_silent(cluster: ClusterView, node: NodeView, todo: Sequence[Do]) -> Need:
    waits = (Do.AWAIT, Do.START, Do.REBOOT, Do.CHANGE_TYPE)
    if not any(do in waits for do in node.since(Do.REBUILD, *RETURNS)):
        return Do.AWAIT
    if todo and gate.is_known_down(cluster, node):
        return _first_untried(node, todo)
    return f"{node.name} does not answer and cannot be changed: {node.talos_error}"


def _may_have_leftovers_in_etcd(node: NodeView) -> bool:
    if not node.is_control_plane or {Do.RESUME, Do.APPLY, Do.PREPARE} & set(node.tried):
        return False
    return node.is_new or node.journal is not None or node.is_voting is False


def _reads_config_at_boot(node: NodeView) -> bool:
    """Return whether a node that was down before it got its config is still down."""
    has_config = Do.APPLY in node.since(*RESTARTS) and node.was_configured_in_this_boot
    is_still_down = node.is_down and Do.AWAIT in node.tried and not node.is_new
    return has_config and is_still_down and _may_be_broken_by_config(node)


def _may_be_broken_by_config(node: NodeView) -> bool:
    """
    Return whether a reboot may be tried on a node that is down.

    A reboot is a guess. It needs a reason that the preview has seen and announced too.
    """
    if node.previewed is None or node.previewed.has_unfinished_change:
        return True
    has_reported = node.node is not None and node.node.boot_id == node.boot_id
    has_started = has_reported and node.serves_api is not False and node.is_voting is not False
    return node.previewed.looks_down and not has_started


def _alarm_reason(node: NodeView, wanted: WantedNode) -> str | None:
    """
    Return the reason to stop if etcd has an alarm.

    No restart clears an alarm. Only a change of etcd's settings, such as its quota, can help.
    """
    if not (node.member and node.has_etcd_alarm) or node.was_restarted:
        return None
    if any(key.startswith("cluster.etcd") for key in config_changes(node, wanted)):
        return None
    if Do.APPLY in node.tried and node.recorded and restarts_etcd(node.recorded, wanted):
        # Its etcd has the new settings, and the user can clear the alarm during the wait.
        return None
    return f"{node.name} cannot be updated: {node.member.unhealthy_reason}"


def _has_rolled_back(node: NodeView, wanted: WantedNode) -> bool:
    has_booted = Do.INSTALL in node.tried and restarts(node.since(Do.INSTALL))
    return has_booted and needs_system(node, wanted) and not node.has_unbooted_talos


def _rollback_reason(node: NodeView, wanted: WantedNode) -> str:
    has_version = node.talos_version == wanted.talos_version
    image = f" with schematic {wanted.schematic_id[:8]}..." if has_version else ""
    address = node.node.internal_address if node.node else node.name
    return (
        f"{node.name} did not boot Talos {wanted.talos_version}{image} and has rolled back to "
        f"{node.talos_version} (check `talosctl -n {address} dmesg` for the cause)"
    )


def _no_restart_reason(node: NodeView, wanted: WantedNode) -> str | None:
    keys = summary(config_changes(node, wanted)) or "its settings"
    # A second reboot applies a config that only the new Talos accepts.
    if node.tried.count(Do.REBOOT) >= 2:
        return node.error or f"{node.name} has not applied {keys} in two reboots"
    recorded = node.recorded
    if recorded is None or not recorded.config or recorded.journal:
        return None
    if not restarts(steps(recorded, wanted)):
        return (
            f"{node.name} needs a drain and a reboot to apply {keys}, which the preview did not "
            "show. The next preview shows it"
        )
    return None


def _no_etcd_restart_reason(node: NodeView, wanted: WantedNode) -> str | None:
    recorded = node.recorded
    if recorded is None or not recorded.config or recorded.journal:
        return None
    is_announced = restarts(steps(recorded, wanted)) or restarts_etcd(recorded, wanted)
    if is_announced or not restarts_etcd(node, wanted):
        return None
    return (
        f"{node.name} needs a restart of etcd to apply {summary(config_changes(node, wanted))}, "
        "which the preview did not show. The next preview shows it"
    )


def _first_untried(node: NodeView, todo: Sequence[Do]) -> Do | None:
    done = set(node.since(*RESTARTS, *RETURNS))
    if Do.APPLY in node.since(*RESTARTS) and not node.asks_for_reboot:
        done.add(Do.APPLY)
    if not _can_be_cordoned(node):
        done |= {Do.CORDON, Do.DRAIN, Do.EVICT}
    elif node.node and not node.node.is_cordoned:
        # Somebody has uncordoned the node, or it has registered since.
        done -= {Do.CORDON, Do.DRAIN, Do.EVICT}
    if node.is_down and not node.is_ready:
        # Its pods cannot terminate. If it recovers before its restart, it is drained after all.
        done.add(Do.DRAIN)
    return next((do for do in todo if do not in done), None)


def _can_be_cordoned(node: NodeView) -> bool:
    """
    Return whether a restart begins with a cordon and a drain.

    A node that is down is restarted even if the Kubernetes API is silent or accepts no write.
    """
    is_full = node.member is not None and node.member.is_full
    return not node.is_down or (node.node is not None and not is_full)
