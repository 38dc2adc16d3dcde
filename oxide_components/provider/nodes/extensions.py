"""Keep a Talos upgrade from removing system extensions that the settings do not name."""

from typing import Final

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT
from oxide_components.clients.talos.node_api import Extensions, TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.common.facts.image_factory import EMPTY_SCHEMATIC
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.common.process.progress import log_warning
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError, listed
from oxide_components.provider.run_data.caches import Outages

from .inputs import NodeInputs
from .view import NodeView

_TAG_LENGTH: Final = 8
_NOTHING_UNNAMED: Final = "none"
_REMOVAL: Final = f"To remove them, set it to {EMPTY_SCHEMATIC}"


def may_have_unnamed(recorded: NodeView | None, wanted: WantedNode) -> bool:
    """Return whether an installation may remove extensions that the user has not removed."""
    if not wanted.has_default_schematic:
        return False
    if wanted.pins_schematic:
        # With Oxide's image, the node can still have those of an earlier `talos.image`.
        return recorded is not None and recorded.schematic == EMPTY_SCHEMATIC
    if recorded is None or recorded.schematic in ("", EMPTY_SCHEMATIC):
        return True
    return recorded.talos_version != wanted.talos_version


def loss_reason(name: str, running: Extensions) -> str | None:
    """Return None if the node has nothing that the default schematic lacks."""
    if not _has_any(running):
        return None
    if running.schematic:
        lost = "the extensions and kernel arguments of its image"
        fix = f"run `pulumi config set --path talos.schematicId {running.schematic}`"
    else:
        lost = f"its extensions ({listed(running.names)})"
        fix = "create a schematic with them at factory.talos.dev, and set talos.schematicId to it"
    return (
        f"talos.schematicId is not set, so installing Talos on {name} would remove {lost}. To keep "
        f"them, {fix}. {_REMOVAL}. The setting applies to all nodes"
    )


def unnamed_tag(node: NodeView, running: Extensions) -> str:
    """Return the journal's `unnamed_schematic` for an installation."""
    if node.journal and node.journal.replaces_talos:
        return node.journal.unnamed_schematic
    named = node.recorded.schematic if node.recorded else None
    if not _has_any(running) or (named and named == running.schematic):
        return _NOTHING_UNNAMED
    return running.schematic[:_TAG_LENGTH]


def refuse_loss(node: NodeView, wanted: WantedNode, machine: TalosNode) -> None:
    """Raise if the installation would remove extensions that the settings have never named."""
    tag = node.journal.unnamed_schematic if node.journal else ""
    is_from_oxide = wanted.pins_schematic and node.is_new
    if is_from_oxide or tag == _NOTHING_UNNAMED or not may_have_unnamed(node.recorded, wanted):
        return
    running = machine.extensions()
    if _has_any(running) and not running.schematic.startswith(tag):
        raise OxideError(
            f"talos.schematicId is not set, but {node.name} had extensions or kernel arguments "
            f"before its unfinished change. To get them back, set it to the schematic that starts "
            f"with {tag}: `talosctl -n NODE get extensions` shows it on an unchanged node. "
            f"{_REMOVAL}"
        )
    if reason := loss_reason(node.name, running):
        raise OxideError(reason)


def preview_upgrade(
    node: NodeInputs, before: NodeInputs, recorded: NodeView, wanted: WantedNode
) -> None:
    """Like `refuse_loss`. Only warn if the schematic may be the user's choice, as with `join`."""
    is_guarded = may_have_unnamed(recorded, wanted)
    if wanted.pins_schematic and not is_guarded:
        return
    running = _running_extensions(node, before)
    if running is None or not _has_any(running):
        return
    if is_guarded:
        raise OxideError(loss_reason(node.node_name, running))
    if _is_replaced(running, recorded, wanted):
        image = f"the schematic {running.schematic}" if running.schematic else "its own image"
        log_warning(
            node.urn,
            f"{node.node_name} runs {image}, but the upgrade installs {wanted.schematic_id[:8]}..., "
            "which may lack its extensions. To keep them, give the cluster a schematic that has "
            "them (docs/talos.md#how-the-image-is-built)",
        )


def _running_extensions(node: NodeInputs, before: NodeInputs) -> Extensions | None:
    """Return None if the node does not answer. `refuse_loss` then runs before its drain."""
    outages = Outages.of(node)
    if not (node.talosconfig and is_known(node.talosconfig)) or outages.is_talos_silent:
        return None
    try:
        with Talosctl(node.talosconfig) as talosctl:
            address = before.private_address
            machine = TalosNode(talosctl, node.node_name, address, before.control_planes)
            return machine.extensions(QUICK_API_TIMEOUT)
    except OxideError:
        outages.is_talos_silent = True
        return None


def _is_replaced(running: Extensions, recorded: NodeView, wanted: WantedNode) -> bool:
    if not is_known(wanted.schematic_id):
        return False
    if not running.schematic:
        # No ID shows whether the schematic has the same extensions as such an image.
        return wanted.schematic_id == EMPTY_SCHEMATIC
    is_named = running.schematic == recorded.schematic
    return not is_named and running.schematic != wanted.schematic_id


def _has_any(running: Extensions) -> bool:
    return running.schematic != EMPTY_SCHEMATIC and bool(running.schematic or running.names)
