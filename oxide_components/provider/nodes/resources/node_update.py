"""Give a `Node` resource's node its turn, and compute the outputs to save in the state."""

from dataclasses import replace
from functools import partial

from oxide_components.common.process.progress import log_warning
from oxide_components.engine.compression import pack, unpack
from oxide_components.engine.life_cycle import UnfinishedError
from oxide_components.errors import OxideError
from oxide_components.provider.hetzner.attachment import restore_missing
from oxide_components.provider.hetzner.project import Project
from oxide_components.provider.nodes.actions.executor import CHANGES
from oxide_components.provider.nodes.decision import announced_state
from oxide_components.provider.nodes.inputs import failure
from oxide_components.provider.nodes.journal import Entry
from oxide_components.provider.nodes.loop import Loop
from oxide_components.provider.nodes.observer import Turn
from oxide_components.provider.nodes.servers import Servers
from oxide_components.provider.nodes.steps import needs_type, steps
from oxide_components.provider.nodes.view import Goal, NodeView
from oxide_components.provider.run_data.activity import Activity
from oxide_components.provider.run_data.handovers import Handovers
from oxide_components.settings.policy import never_failing

from .node_labels import apply_labels, journal_locked
from .node_props import NodeProps


def take_turn(news: NodeProps, olds: NodeProps | None) -> NodeProps:
    previous = olds if olds and olds.server_id == news.server_id else None
    if news.is_skipped:
        return replace(_unfinished(news, olds), hetzner_labels=(previous or news).hetzner_labels)
    # A failure here must leave the state as it is: an unfinished change may restart the node.
    apply_labels(news, previous)
    try:
        if news.lacks:
            project = Project.of(news.run, news.cluster_name)
            report = partial(log_warning, news.urn)
            with journal_locked(news):
                address = restore_missing(
                    project, news.server_id, news.lacks, news.private_address, report
                )
            news = replace(news, private_address=address)
        if previous and not _concerns_node(previous, news):
            return _recorded(news, previous, None)
        servers = Servers(news)
        if previous:
            servers.fetched(news.node_name, news.server_id)
        elif news.server_id not in servers.by_id():
            # One list serves all new nodes.
            servers.listed()
        with news.locked() as talosctl:
            loop = Loop(talosctl, news, [_turn(news, olds, previous)])
            loop.run()
        servers.close_journal(news.node_name, news.server_id)
    except OxideError as error:
        raise UnfinishedError(failure(error), _unfinished(news, olds)) from None
    return _recorded(news, previous, loop.view.node(news.node_name))


def _concerns_node(previous: NodeProps, news: NodeProps) -> bool:
    """Return False if only the state, or the server's labels, name or firewalls change."""
    if previous.pending or (news.lacks and news.lacks.subnet_id):
        return True
    is_unrecorded = bool(news.wanted.config) and not previous.machine_configuration
    return is_unrecorded or bool(steps(previous.view, news.wanted))


def _turn(news: NodeProps, olds: NodeProps | None, previous: NodeProps | None) -> Turn:
    if previous:
        recorded: NodeView | None = previous.view
        reads_schematic = previous.schematic_id != news.schematic_id
        reads_schematic |= bool(previous.pending) and news.wanted.pins_schematic
    else:
        # The Node object keeps the taints of the previous server's config.
        recorded = replace(olds.view, journal=Entry()) if olds else None
        reads_schematic = _may_have_older_image(news)
    return Turn(
        props=news,
        goal=Goal.UPDATE,
        wanted=replace(news.wanted, is_held=bool(previous and news.held)),
        recorded=recorded,
        is_new=previous is None,
        reads_schematic=reads_schematic,
    )


def _may_have_older_image(news: NodeProps) -> bool:
    """Return whether a new server's image may lack the desired system extensions."""
    wanted = news.wanted
    if news.made_from not in ("", wanted.image_id):
        # A failed run has created the server before the user changed the extensions.
        return True
    is_current = Handovers.of(news).is_image_current(wanted.image_id)
    # A user's own image has no `TalosImage`, and keeps its extensions.
    return wanted.pins_schematic if is_current is None else not is_current


def _recorded(news: NodeProps, previous: NodeProps | None, seen: NodeView | None) -> NodeProps:
    """Return the properties after a successful update. A paused upgrade stays to be done."""
    before = previous or news
    config = news.wanted.config
    is_held = seen is None or announced_state(seen).is_held
    if seen:
        _warn_of_changes_by_hand(news, seen)
    return replace(
        news,
        server_type=(seen and seen.server_type) or before.server_type,
        talos_version=(seen and seen.talos_version) or before.talos_version,
        schematic_id=before.schematic_id if is_held else news.schematic_id,
        machine_configuration=pack(config) if config else before.machine_configuration,
        pending=False,
    )


@never_failing()
def _warn_of_changes_by_hand(news: NodeProps, seen: NodeView) -> None:
    differences = []
    if needs_type(seen, news.wanted):
        differences.append(f"has the server type {seen.server_type}, not {news.server_type}")
    if seen.talos_version not in (None, news.talos_version) and not news.held:
        differences.append(f"runs Talos {seen.talos_version}, not {news.talos_version}")
    if differences:
        fix = (
            "It was changed outside Oxide. To keep the change, update your settings to match. To "
            "revert it, run `pulumi up` again"
        )
        log_warning(news.urn, f"{news.node_name} {', and '.join(differences)}. {fix}")


def _unfinished(news: NodeProps, olds: NodeProps | None) -> NodeProps:
    """Return the properties to record for a node whose update failed or was skipped."""
    previous = olds if olds and olds.server_id == news.server_id else news
    # Keep the old config until the node is changed: it shows which taints are Oxide's.
    config = olds.machine_configuration if olds else ""
    tried = Activity.of(news).attempts(news.node_name).tried
    if news.wanted.config and (not unpack(config) or any(action in CHANGES for action in tried)):
        config = pack(news.wanted.config)
    return replace(
        news,
        server_type=previous.server_type,
        talos_version=previous.talos_version,
        schematic_id=""
        if previous is news and _may_have_older_image(news)
        else previous.schematic_id,
        machine_configuration=config,
        pending=True,
    )
