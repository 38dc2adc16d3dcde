"""Reads the unfinished changes that Oxide 0.4 and older have recorded."""

import json
from contextlib import suppress
from typing import Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.nodes import CHANGING, KubeNode

from .journal import ANY_BOOT, Do, Entry, boot_tag

UNKNOWN_CHANGE: Final = Entry(configured_in=ANY_BOOT, installed_in=ANY_BOOT)
"""A pending node of Oxide 0.3 or older, which may have any config staged and Talos installed."""

UNKNOWN_REMOVAL: Final = Entry(action=Do.KEEP, configured_in=ANY_BOOT)
"""
A node that `Roster.leaving` lists, that is wanted again, and whose server has no entry.

That list does not show how far the removal came, so the node is started but never rebuilt.
"""


def annotated_entry(node: KubeNode | None, server_id: str) -> Entry | None:
    """Read the Node annotation of Oxide 0.4, unless it was written for an earlier server."""
    # Ignore invalid content: anyone who can edit nodes can edit the annotation.
    with suppress(ValueError, TypeError, KeyError, AttributeError):
        if node and (mark := json.loads(node.change))["server"] == server_id:
            return Entry(
                goal=mark["wanted"][:8],
                configured_in=ANY_BOOT,
                installed_in=boot_tag(mark.get("installed_in", "")),
                replaces_talos=str(mark.get("replaces_talos", "")),
            )
    return None


def remove_annotation(api: KubernetesApi, node: KubeNode | None) -> None:
    if node and node.change:
        api.patch_node(node.name, {"metadata": {"annotations": {CHANGING: None}}})
