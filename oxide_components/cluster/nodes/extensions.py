"""
Decides which Image Factory schematic a node gets when Talos is installed.

A node keeps its own schematic, unless the settings name another by its ID, or list extensions that
include it. A schematic is the node's own if it came with its image, and not from the settings.
"""

from dataclasses import replace
from itertools import chain, combinations, islice
from typing import Final

from oxide_components.clients.talos.node_api import Extensions
from oxide_components.common.facts.image_factory import EMPTY_SCHEMATIC, schematic_id, schematic_of
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.errors import OxideError

from .journal import Do
from .view import NodeView

NOTHING_OWN: Final = "none"
_WITHOUT_ID: Final = "custom"
"""Stands for the extensions of an image that is not from the Image Factory."""

_MOST_SUBSETS: Final = 2**16


def with_extensions(node: NodeView, running: Extensions) -> NodeView:
    return replace(node, schematic=running.schematic, own_schematic=_own_schematic(node, running))


def _own_schematic(node: NodeView, running: Extensions) -> str:
    recorded = node.recorded
    is_unfinished_server = node.is_new or (recorded and recorded.schematic == "")
    is_from_oxide = is_unfinished_server and node.wanted and node.wanted.pins_schematic
    is_plain = running.schematic == EMPTY_SCHEMATIC or not (running.schematic or running.names)
    if is_from_oxide or is_plain:
        return NOTHING_OWN
    if running.schematic and recorded and running.schematic == recorded.schematic:
        return recorded.own_schematic or NOTHING_OWN
    if node.journal and node.journal.own_schematic:
        return node.journal.own_schematic
    # A repair has no record, and a killed run leaves an old one. The config names an installer too.
    has_earlier_config = not (node.is_new or Do.SET_INSTALLER in node.tried)
    if has_earlier_config and f"installer/{running.schematic}:" in (node.config or ""):
        return NOTHING_OWN
    return running.schematic or _WITHOUT_ID


def is_named_by_id(wanted: WantedNode) -> bool:
    return wanted.schematic_id != schematic_id(schematic_of(wanted.schematic_source))


def runs_own_schematic(node: NodeView) -> bool:
    own = node.own_schematic
    return bool(own) and (node.schematic or _WITHOUT_ID).startswith(own)


def desired_schematic(node: NodeView, wanted: WantedNode) -> str | None:
    is_unset = wanted.schematic_id == EMPTY_SCHEMATIC and not wanted.schematic_source
    return node.schematic if is_unset and runs_own_schematic(node) else wanted.schematic_id


def schematic_to_install(node: NodeView, wanted: WantedNode) -> str:
    """Raise if the installation would remove something that the user has not removed."""
    own = node.own_schematic
    desired = desired_schematic(node, wanted) or ""
    if own in ("", NOTHING_OWN) or is_named_by_id(wanted):
        return desired
    if desired.startswith(own) or _is_in_settings(own, wanted):
        return desired
    if own == _WITHOUT_ID:
        lost = "the extensions of its image, which is not from the Image Factory"
        fix = "create a schematic with them at factory.talos.dev, and set talos.schematicId to it"
    elif runs_own_schematic(node):
        lost = f"extensions or kernel arguments of its schematic {node.schematic}"
        fix = "add them to talos.extensions, or remove that setting"
    else:
        lost = "the extensions that it had before its unfinished change"
        fix = f"set talos.schematicId to the schematic of its image, which starts with {own}"
    raise OxideError(
        f"{node.name} cannot get Talos {wanted.talos_version}: it would lose {lost}. To keep them, "
        f"{fix}. To remove them from all nodes, run `pulumi config set --path talos.schematicId "
        f"{wanted.schematic_id}`. Then run `pulumi up`"
    )


def _is_in_settings(own: str, wanted: WantedNode) -> bool:
    """Compare IDs: the names of a node's extensions do not show its kernel arguments."""
    names = wanted.schematic_source
    subsets = chain.from_iterable(combinations(names, size + 1) for size in range(len(names)))
    ids = (schematic_id(schematic_of(subset)) for subset in islice(subsets, _MOST_SUBSETS))
    return any(id_.startswith(own) for id_ in ids)
