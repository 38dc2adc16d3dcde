"""Builds schematics and image URLs for the Talos Image Factory."""

import hashlib
from collections.abc import Iterable
from typing import Final

SCHEMATICS: Final = "https://factory.talos.dev/schematics"
"""
The URL at which a POST request registers a schematic with the Talos Image Factory. The factory
builds images only for registered schematics.
"""

ISCSI_TOOLS: Final = "siderolabs/iscsi-tools"


def schematic_of(extensions: Iterable[str]) -> str:
    """
    Return the YAML of a schematic with these official Talos system extensions.

    The text is exactly what the Image Factory would write, because a schematic's ID is the hash of
    its text.
    """
    names = "".join(f"            - {name}\n" for name in sorted(set(extensions)))
    if not names:
        return "customization: {}\n"
    return f"customization:\n    systemExtensions:\n        officialExtensions:\n{names}"


def schematic_id(schematic: str) -> str:
    """
    Return a schematic's ID, which is the SHA-256 of its YAML. See pkg/schematic/schematic.go in
    siderolabs/image-factory.
    """
    return hashlib.sha256(schematic.encode()).hexdigest()


EMPTY_SCHEMATIC: Final = schematic_id(schematic_of(()))
"""The ID of the schematic without extensions or kernel arguments."""

VIRTUAL_EXTENSIONS: Final = frozenset({"schematic", "modules.dep", "embedded-config"})
"""Talos lists these among a node's extensions, although nobody can choose them."""


def installer_image(schematic_id: str, talos_version: str) -> str:
    return f"factory.talos.dev/hcloud-installer/{schematic_id}:{talos_version}"


def disk_image(schematic_id: str, talos_version: str, architecture: str) -> str:
    """Return the URL of the compressed Talos disk image for Hetzner Cloud."""
    suffix = {"x86": "amd64", "arm": "arm64"}[architecture]
    return f"https://factory.talos.dev/image/{schematic_id}/{talos_version}/hcloud-{suffix}.raw.xz"
