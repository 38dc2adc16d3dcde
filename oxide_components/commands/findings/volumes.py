"""Detects user volumes that are not ready. The kubelet ignores them, so their node is Ready."""

from collections.abc import Iterator
from typing import Final

from oxide_components.clients.talos.volume_status import VolumeStatus
from oxide_components.commands.survey.cluster import Survey

from .finding import Finding

_PAGE: Final = "docs/storage.md#adding-a-mount-or-a-data-disk"


def volume_findings(survey: Survey) -> Iterator[Finding]:
    for node in survey.nodes:
        for volume in node.volumes:
            if volume.is_user_volume and not volume.is_ready:
                reason = " ".join(volume.error.split()) or f"its phase is {volume.phase}"
                problem = f"the user volume {volume.name} is not ready: {reason}"
                yield Finding(node.name, problem, _fix(volume, node.address))


def _fix(volume: VolumeStatus, address: str) -> str:
    if volume.has_no_disk:
        return (
            "attach its Hetzner volume to the server, or correct the volume's ID in the patch. If "
            "your program declares the attachment, run `pulumi up --refresh`"
        )
    look = f"look at `talosctl -n {address} get discoveredvolumes`"
    if volume.has_unusable_disk:
        return f"Talos needs a disk without a filesystem, and with room for minSize: {look}"
    return f"{look}, and see {_PAGE}"
