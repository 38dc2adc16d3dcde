"""Builds schematics and image URLs for the Talos Image Factory."""

import hashlib
from collections.abc import Iterable
from typing import Final

SCHEMATICS: Final = "https://factory.talos.dev/schematics"
"""
The URL to which a schematic is POSTed. The factory builds images only for registered schematics.
"""


def schematic_of(extensions: Iterable[str]) -> str:
    """Return the schematic YAML for these official extensions, exactly as the factory writes it."""
    names = "".join(f"            - {name}\n" for name in sorted(set(extensions)))
    if not names:
        return "customization: {}\n"
    return f"customization:\n    systemExtensions:\n        officialExtensions:\n{names}"


def schematic_id(schematic: str) -> str:
    """Return a schematic's ID, as in pkg/schematic/schematic.go of siderolabs/image-factory."""
    return hashlib.sha256(schematic.encode()).hexdigest()


def installer_image(schematic_id: str, talos_version: str) -> str:
    return f"factory.talos.dev/hcloud-installer/{schematic_id}:{talos_version}"


def disk_image(schematic_id: str, talos_version: str, architecture: str) -> str:
    """Return the URL of the compressed Talos disk image for Hetzner Cloud."""
    suffix = {"x86": "amd64", "arm": "arm64"}[architecture]
    return f"https://factory.talos.dev/image/{schematic_id}/{talos_version}/hcloud-{suffix}.raw.xz"
