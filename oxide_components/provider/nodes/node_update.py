"""Give a `Node` resource's node its turn, and compute the outputs to save in the state."""

from dataclasses import replace
from functools import partial

from oxide_components.cluster.hetzner.attachment import restore_missing
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.nodes.actions.executor import CHANGES
from oxide_components.cluster.nodes.extensions import is_named_by_id, runs_own_schematic
from oxide_components.cluster.nodes.inputs import failure
from oxide_components.cluster.nodes.journal import Entry
from oxide_components.cluster.nodes.loop import Loop
from oxide_components.cluster.nodes.node_props import NodeProps
from oxide_components.cluster.nodes.observer import Turn
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.cluster.nodes.steps import needs_type, steps
from oxide_components.cluster.nodes.view import Goal, NodeView
from oxide_components.cluster.run_data.activity import Activity
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.process.progress import log_warning
from oxide_components.engine.compression import pack, unpack
from oxide_components.engine.life_cycle import UnfinishedError
from oxide_components.errors import OxideError
from oxide_components.settings.policy import never_failing

from .node_labels import apply_labels, journal_locked


def take_turn(inputs: NodeProps, node_record: NodeProps | None) -> NodeProps:
    server_record = _record_of_server(inputs, node_record)
    if inputs.is_skipped:
        labels = (server_record or inputs).hetzner_labels
        return replace(_unfinished_outputs(inputs, node_record), hetzner_labels=labels)
    # A failure here must leave the state as it is: an unfinished change may restart the node.
    apply_labels(inputs, server_record)
    try:
        if inputs.lacks:
            project = Project.of(inputs.run, inputs.cluster_name)
            report = partial(log_warning, inputs.urn)
            with journal_locked(inputs):
                address = restore_missing(
                    project, inputs.server_id, inputs.lacks, inputs.private_address, report
                )
            inputs = replace(inputs, private_address=address)
        if server_record and not _concerns_node(server_record, inputs):
            return _finished_outputs(inputs, server_record, None)
        servers = Servers(inputs)
        if server_record:
            servers.fetched(inputs.node_name, inputs.server_id)
        elif inputs.server_id not in servers.by_id():
            # One list serves all new nodes.
            servers.listed()
        with inputs.locked() as talosctl:
            loop = Loop(talosctl, inputs, [_turn(inputs, node_record)])
            loop.run()
        servers.close_journal(inputs.node_name, inputs.server_id)
    except OxideError as error:
        raise UnfinishedError(failure(error), _unfinished_outputs(inputs, node_record)) from None
    return _finished_outputs(inputs, server_record, loop.view.node(inputs.node_name))


def _record_of_server(inputs: NodeProps, node_record: NodeProps | None) -> NodeProps | None:
    """Return what the state has about the node, unless that is about an earlier server."""
    return node_record if node_record and node_record.server_id == inputs.server_id else None


def _concerns_node(server_record: NodeProps, inputs: NodeProps) -> bool:
    """Return False if only the state, or the server's labels, name or firewalls change."""
    if server_record.pending or (inputs.lacks and inputs.lacks.subnet_id):
        return True
    is_unrecorded = bool(inputs.wanted.config) and not server_record.machine_configuration
    return is_unrecorded or bool(steps(server_record.view, inputs.wanted))


def _turn(inputs: NodeProps, node_record: NodeProps | None) -> Turn:
    server_record = _record_of_server(inputs, node_record)
    if server_record:
        recorded: NodeView | None = server_record.view
        reads_schematic = server_record.schematic_id != inputs.schematic_id
        reads_schematic |= bool(server_record.pending) and inputs.wanted.pins_schematic
    else:
        # The Node object keeps the taints of the earlier server's config.
        recorded = replace(node_record.view, journal=Entry()) if node_record else None
        reads_schematic = _may_have_older_image(inputs)
    return Turn(
        props=inputs,
        goal=Goal.UPDATE,
        wanted=replace(inputs.wanted, is_held=bool(server_record and inputs.held)),
        recorded=recorded,
        is_new=server_record is None,
        reads_schematic=reads_schematic,
    )


def _may_have_older_image(inputs: NodeProps) -> bool:
    """Return whether a new server's image may lack the desired system extensions."""
    wanted = inputs.wanted
    if inputs.made_from not in ("", wanted.image_id):
        # A failed run has created the server before the user changed the extensions.
        return True
    is_current = Handovers.of(inputs).is_image_current(wanted.image_id)
    # A user's own image has no `TalosImage`, and keeps its extensions.
    return wanted.pins_schematic if is_current is None else not is_current


def _finished_outputs(
    inputs: NodeProps, server_record: NodeProps | None, seen: NodeView | None
) -> NodeProps:
    """Return the properties after a successful update. A paused upgrade stays to be done."""
    last_known = server_record or inputs
    config = inputs.wanted.config
    if seen:
        _warn_of_changes_by_hand(inputs, seen)
    return replace(
        inputs,
        server_type=(seen and seen.server_type) or last_known.server_type,
        talos_version=(seen and seen.talos_version) or last_known.talos_version,
        schematic_id=last_known.schematic_id if inputs.held else inputs.schematic_id,
        is_own_schematic=_is_own_schematic(inputs, server_record, seen),
        machine_configuration=pack(config) if config else last_known.machine_configuration,
        pending=False,
    )


def _is_own_schematic(
    inputs: NodeProps, server_record: NodeProps | None, seen: NodeView | None
) -> bool:
    if seen and seen.schematic is not None and not inputs.held:
        return is_named_by_id(inputs.wanted) and runs_own_schematic(seen)
    if server_record:
        return bool(server_record.is_own_schematic)
    return is_named_by_id(inputs.wanted) and not inputs.wanted.pins_schematic


@never_failing()
def _warn_of_changes_by_hand(inputs: NodeProps, seen: NodeView) -> None:
    differences = []
    if needs_type(seen, inputs.wanted):
        differences.append(f"has the server type {seen.server_type}, not {inputs.server_type}")
    if seen.talos_version not in (None, inputs.talos_version) and not inputs.held:
        differences.append(f"runs Talos {seen.talos_version}, not {inputs.talos_version}")
    if differences:
        fix = (
            "It was changed outside Oxide. To keep the change, update your settings to match. To "
            "revert it, run `pulumi up` again"
        )
        log_warning(inputs.urn, f"{inputs.node_name} {', and '.join(differences)}. {fix}")


def _unfinished_outputs(inputs: NodeProps, node_record: NodeProps | None) -> NodeProps:
    """Return the properties to record for a node whose update failed or was skipped."""
    server_record = _record_of_server(inputs, node_record)
    last_known = server_record or inputs
    is_schematic_unknown = server_record is None and _may_have_older_image(inputs)
    # Keep the old config until the node is changed: it shows which taints are Oxide's.
    config = node_record.machine_configuration if node_record else ""
    tried = Activity.of(inputs).attempts(inputs.node_name).tried
    if inputs.wanted.config and (not unpack(config) or any(action in CHANGES for action in tried)):
        config = pack(inputs.wanted.config)
    return replace(
        inputs,
        server_type=last_known.server_type,
        talos_version=last_known.talos_version,
        schematic_id="" if is_schematic_unknown else last_known.schematic_id,
        is_own_schematic=_is_own_schematic(inputs, server_record, None),
        machine_configuration=config,
        pending=True,
    )
