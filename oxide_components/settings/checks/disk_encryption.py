"""The config documents that encrypt a node's system disk."""

from collections.abc import Iterable, Mapping
from typing import Any

from oxide_components.common.facts.document_kinds import SYSTEM_VOLUMES
from oxide_components.common.formats.newer_documents import is_deletion
from oxide_components.common.formats.paths import value_at

from .machine_config_patches import documents


def encryption_documents(*, allows_discards: bool = False) -> list[dict[str, Any]]:
    """Talos trims an encrypted volume only if it passes discards to the disk."""
    encryption = {"provider": "luks2", "keys": [{"slot": 0, "nodeID": {}}]}
    discards = {"allowDiscards": True} if allows_discards else {}
    volume = {"apiVersion": "v1alpha1", "kind": "VolumeConfig"}
    return [
        {**volume, "name": "STATE", "encryption": encryption},
        {**volume, "name": "EPHEMERAL", "encryption": {**encryption, **discards}},
    ]


def has_disk_keys(patches: Iterable[str]) -> bool:
    """Return whether patches encrypt the system disk with keys of their own."""
    return any(_has_keys(document) for patch in patches for document in documents(patch))


def _has_keys(document: Mapping[str, Any]) -> bool:
    if document.get("kind") == "VolumeConfig" and document.get("name") in SYSTEM_VOLUMES:
        return bool(value_at(document, "encryption.keys"))
    old_form = value_at(document, "machine.systemDiskEncryption")
    return bool(old_form) and not is_deletion(old_form)
