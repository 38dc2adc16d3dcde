"""
Create or update a `Node` resource: bring the node to its desired state, and compute the outputs to
save in the Pulumi state.
"""

from dataclasses import replace
from functools import partial

from oxide_components.engine.compression import pack, unpack
from oxide_components.engine.life_cycle import UnfinishedError
from oxide_components.engine.progress import log_warning
from oxide_components.errors import OxideError
from oxide_components.facts.nodes import WantedNode
from oxide_components.hetzner.attachment import restore_missing
from oxide_components.hetzner.project import Project
from oxide_components.nodes.actions.new_authorities import follow_up
from oxide_components.nodes.changing_node import ChangingNode
from oxide_components.nodes.inputs import failure
from oxide_components.nodes.observation import Observed
from oxide_components.nodes.steps import config_changes, keys_for_reboot
from oxide_components.nodes.turn import History, Turn

from .node_props import NodeProps, needs_new_type, upgrade_text
from .repairs import in_turn, repair_others


def take_turn(news: NodeProps, olds: NodeProps | None) -> NodeProps:
    """
    Update the node to its desired state, and return the properties to save in the Pulumi state.
    """
    had = olds if olds and olds.server_id == news.server_id else None
    if news.is_skipped:
        return _unfinished(news, olds, None)
    turn = None
    try:
        if news.lacks:
            project, say = Project.of(news.run, news.cluster_name), partial(log_warning, news.urn)
            address = restore_missing(
                project, news.server_id, news.lacks, news.private_address, say
            )
            news = replace(news, private_address=address)
        if had and not _concerns_node(had, news):
            return _recorded(news, had, None)
        with news.locked() as talosctl, in_turn(news):
            yields = partial(repair_others, talosctl, news)
            node = ChangingNode(talosctl, news, is_new=had is None, yields=yields)
            turn = Turn(node, _planned(news, had), _history(news, olds, had))
            turn.take()
            follow_up(node, turn.planned.config, is_resumed=turn.wanted.is_unfinished)
            if not turn.is_unnoticed:
                node.finish()
    except OxideError as error:
        raise UnfinishedError(failure(error), _unfinished(news, olds, turn)) from None
    return _recorded(news, had, turn)


def _concerns_node(had: NodeProps, news: NodeProps) -> bool:
    """
    Return whether the update has to contact the node.

    That is not needed if the update changes only the Pulumi state, or only the server's labels,
    name or firewalls.
    """
    if had.pending or news.wanted.is_unfinished or (news.lacks and news.lacks.subnet_id):
        return True
    if needs_new_type(had, news) or (upgrade_text(had, news) and not news.held):
        return True
    if not had.machine_configuration:
        return bool(news.wanted.config)
    return bool(_config_changes(had, news))


def _config_changes(had: NodeProps, news: NodeProps) -> list[str]:
    recorded = Observed(
        name=had.node_name,
        is_control_plane=had.is_control_plane,
        config=unpack(had.machine_configuration),
    )
    return config_changes(recorded, news.wanted)


def _planned(news: NodeProps, had: NodeProps | None) -> WantedNode:
    wanted = news.wanted
    if had is None:
        # If the server was not created from the desired image, check its schematic. A failed run
        # may have created the server before the user changed the system extensions.
        is_old = news.run.cluster(news.cluster_name).has_old_image
        return replace(
            wanted, needs_schematic=is_old or news.made_from not in ("", wanted.image_id)
        )
    # A repair may have installed a schematic that this resource has never recorded.
    is_uncertain = bool(had.boots_other or (had.pending and wanted.needs_schematic))
    return replace(
        wanted,
        needs_schematic=had.schematic_id != news.schematic_id or is_uncertain,
        is_held=bool(news.held),
        is_unfinished=wanted.is_unfinished or bool(had.pending),
    )


def _history(news: NodeProps, olds: NodeProps | None, had: NodeProps | None) -> History:
    config = unpack(olds.machine_configuration) if olds else ""
    if had is None:
        # Rely on `made_as` only if nothing has changed the server yet: the `Repairs` resource can
        # change a server's type before its `Node` resource is created.
        is_untouched = olds is None and not (news.wanted.is_unfinished or news.last_repair_id)
        is_as_created = is_untouched and news.made_as in (news.server_type, *news.fallback_types)
        return History(
            config=config,
            has_old_taints=olds is not None,
            created_as=news.made_as if is_as_created else "",
        )
    return History(
        config=config,
        talos_version=had.talos_version if had.pending else "",
        boots_other=bool(had.pending and had.boots_other),
        has_old_taints=bool(had.pending) or news.wanted.is_unfinished,
        expects_type=needs_new_type(had, news),
        expects_talos=bool(upgrade_text(had, news)),
        expects_restart=_expects_restart(had, news),
    )


def _expects_restart(had: NodeProps, news: NodeProps) -> bool:
    """Return whether the preview named a restart of the node, as planned or as possible."""
    if had.pending or news.wanted.is_unfinished or not had.machine_configuration:
        return True
    if needs_new_type(had, news) or (upgrade_text(had, news) and not news.held):
        return True
    return bool(keys_for_reboot(_config_changes(had, news), is_control_plane=had.is_control_plane))


def _recorded(news: NodeProps, had: NodeProps | None, turn: Turn | None) -> NodeProps:
    """
    Return the properties to record in the state after a successful update.

    If the node's Talos upgrade is paused, its old Talos version and schematic are recorded.
    """
    before = had or news
    found, is_held = before, True
    if turn is not None:
        observed, is_held = turn.observed, turn.wanted.is_held
        found = replace(
            before,
            server_type=observed.server_type or before.server_type,
            talos_version=observed.talos_version or before.talos_version,
        )
        _warn_of_changes_by_hand(news, found)
    config = news.wanted.config
    return replace(
        news,
        server_type=found.server_type,
        talos_version=found.talos_version,
        schematic_id=before.schematic_id if is_held else news.schematic_id,
        machine_configuration=pack(config) if config else before.machine_configuration,
        pending=False,
        repair_id=news.last_repair_id,
    )


def _warn_of_changes_by_hand(news: NodeProps, found: NodeProps) -> None:
    """
    Warn if the node's server type or Talos version was changed outside Oxide.

    The current run does not revert such a change, because that needs a restart that its preview did
    not show. The next `pulumi up` reverts it.
    """
    differences = []
    if needs_new_type(found, news):
        differences.append(f"has the server type {found.server_type}, not {news.server_type}")
    if found.talos_version != news.talos_version and not news.held:
        differences.append(f"runs Talos {found.talos_version}, not {news.talos_version}")
    if differences:
        fix = (
            "It was changed outside Oxide. To keep the change, update your settings to match. To "
            "revert it, run `pulumi up` again"
        )
        log_warning(news.urn, f"{news.node_name} {', and '.join(differences)}. {fix}")


def _unfinished(news: NodeProps, olds: NodeProps | None, turn: Turn | None) -> NodeProps:
    """Return the properties to record for a node whose update failed or was skipped."""
    had = olds if olds and olds.server_id == news.server_id else news
    # Keep the old config in the state until the Node object has the new taints. The old config
    # shows which taints Oxide has set, as opposed to users or controllers.
    config = olds.machine_configuration if olds else ""
    if news.wanted.config and (not config or (turn and turn.has_taints)):
        config = pack(news.wanted.config)
    upgrade = turn.upgrade if turn else None
    # A new server may have been created from an image with the previous system extensions.
    is_unknown = had is news and _planned(news, None).needs_schematic
    return replace(
        news,
        server_type=had.server_type,
        talos_version=had.talos_version,
        schematic_id="" if is_unknown else had.schematic_id,
        machine_configuration=config,
        boots_other=upgrade.boots_other if upgrade else had.boots_other,
        pending=True,
    )
