"""The config documents that encrypt a node's system disk, and that trim and isolate it."""

from collections.abc import Iterable, Mapping
from typing import Any

from oxide_components.common.facts.document_kinds import SYSTEM_VOLUMES
from oxide_components.common.formats.paths import value_at

from .machine_config_patches import documents
from .newer_documents import is_deletion


def protection_documents(
    encrypted: Iterable[str], *, isolates: bool, trims: bool
) -> list[dict[str, Any]]:
    """`encrypted` has the partitions that get Oxide's key."""
    contents: list[dict[str, Any]] = []
    for volume in encrypted:
        encryption: dict[str, Any] = {"provider": "luks2", "keys": [{"slot": 0, "nodeID": {}}]}
        if trims and volume == "EPHEMERAL":
            # Talos trims an encrypted volume only if it passes discards to the disk.
            encryption["allowDiscards"] = True
        contents.append({"kind": "VolumeConfig", "name": volume, "encryption": encryption})
    if isolates:
        contents.append({"kind": "SecurityProfileConfig", "workloadIsolation": True})
    if trims:
        # Write the interval as Talos normalizes it, so that it never shows up as drift.
        contents.append({"kind": "FilesystemTrimConfig", "interval": "168h0m0s"})
    return [{"apiVersion": "v1alpha1", **content} for content in contents]


def volumes_without_keys(patches: Iterable[str]) -> list[str]:
    """
    Return the partitions of the system disk that the patches give no keys.

    Only these get Oxide's key. Talos would add a patch's keys to it, so it would still unlock the
    others.
    """
    contents = [*documents(patch) for patch in patches]
    return [
        volume
        for volume in SYSTEM_VOLUMES
        if not any(_has_keys(document, volume) for document in contents)
    ]


def has_disk_keys(patch: str) -> bool:
    return len(volumes_without_keys([patch])) < len(SYSTEM_VOLUMES)


def _has_keys(document: Mapping[str, Any], volume: str) -> bool:
    if (document.get("kind"), document.get("name")) == ("VolumeConfig", volume):
        return bool(value_at(document, "encryption.keys"))
    old_form = value_at(document, f"machine.systemDiskEncryption.{volume.lower()}")
    return bool(old_form) and not is_deletion(old_form)
