"""Read the state of a node's volumes from Talos' `VolumeStatus` resources."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from .node_api import TalosNode
from .talosctl import TalosError

_USER_VOLUME_LABEL: Final = "talos.dev/user-volume"


@dataclass(frozen=True, kw_only=True)
class VolumeStatus:
    """One volume of a node. Talos also counts its own directories and overlays as volumes."""

    id: str
    """Such as "EPHEMERAL", or "u-data" for the `UserVolumeConfig` named "data"."""
    is_user_volume: bool
    phase: str
    """One of waiting, failed, missing, located, provisioned, prepared, ready and closed."""
    error: str
    """Empty unless the phase is "failed"."""
    encryption_provider: str
    """Either "luks2" or empty. Talos sets it only after it has unlocked the volume."""

    @property
    def name(self) -> str:
        """The volume's name in the machine config."""
        return self.id.removeprefix("u-") if self.is_user_volume else self.id

    @property
    def is_ready(self) -> bool:
        return self.phase == "ready"

    # The errors are those of block/internal/volumes/locate.go in siderolabs/talos.
    @property
    def has_no_disk(self) -> bool:
        return "no disks matched selector" in self.error

    @property
    def has_unusable_disk(self) -> bool:
        """Whether each selected disk is too small, or has a filesystem."""
        return "no disks matched for volume" in self.error


def volume_of(resource: Mapping[str, Any]) -> VolumeStatus:
    """Parse one resource in the output of `talosctl get volumestatus`."""
    try:
        metadata = resource["metadata"]
        spec = resource["spec"]
        return VolumeStatus(
            id=metadata["id"],
            is_user_volume=_USER_VOLUME_LABEL in (metadata.get("labels") or {}),
            phase=spec["phase"],
            error=spec.get("errorMessage", ""),
            encryption_provider=spec.get("encryptionProvider", ""),
        )
    except KeyError, TypeError:
        raise TalosError("talosctl get volumestatus: a volume has no ID or phase") from None


def volumes_of(node: TalosNode) -> list[VolumeStatus]:
    """Return all volumes of a node. Raises TalosError if the node does not report them."""
    return [volume_of(resource) for resource in node.get("volumestatus", what="its volumes")]
