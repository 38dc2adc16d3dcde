"""
Detects volumes that are not attached where their VolumeAttachments say.

Kubernetes trusts a VolumeAttachment, and Hetzner's driver never takes a volume from another server.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.common.formats.paths import value_at

from .comparison import Comparison, claim_of
from .inventory import Manifest
from .mounts import other_user

PAGE: Final = "docs/restore.md#a-volume-is-on-the-wrong-server"


@dataclass(frozen=True, kw_only=True)
class Misplacement:
    volume: BoundVolume
    subject: str
    """Its PVC, or else its PV."""
    expected_node: str | None
    needs_detach: bool
    outdated: Sequence[str]
    """The names of the VolumeAttachments that wrongly report it as attached."""


def misplacement_of(comparison: Comparison, volume: BoundVolume) -> Misplacement | None:
    static_pv = comparison.state.pvs.get(str(volume.id))
    pvs = comparison.kubernetes.pvs.get(str(volume.id)) or ([static_pv] if static_pv else [])
    by_pv = comparison.kubernetes.attachments
    attachments = [attachment for pv in pvs for attachment in by_pv[qualified_name(pv)]]
    elsewhere = [entry for entry in attachments if not _is_in_place(comparison, volume, entry)]
    outdated = [qualified_name(attachment) for attachment in elsewhere if _is_trusted(attachment)]
    needs_detach = comparison.server_of(volume) is not None and elsewhere == attachments
    if not (pvs and (outdated or needs_detach)):
        return None
    # Somebody may have attached a released volume to copy its data.
    is_kept = value_at(pvs[0], "status.phase") == "Released"
    if not attachments and (is_kept or other_user(comparison, volume)):
        return None
    claim = claim_of(pvs[0])
    return Misplacement(
        volume=volume,
        subject=f"PVC {claim}" if claim else f"PV {qualified_name(pvs[0])}",
        expected_node=elsewhere[0]["spec"]["nodeName"] if elsewhere else None,
        needs_detach=needs_detach,
        outdated=outdated,
    )


def _is_in_place(comparison: Comparison, volume: BoundVolume, attachment: Manifest) -> bool:
    server = comparison.server_of(volume)
    if server is None:
        return False
    if comparison.node_names.get(server.id) == attachment["spec"]["nodeName"]:
        return True
    # For a node whose server was renamed, or lacks the cluster's labels.
    annotations = attachment["metadata"].get("annotations") or {}
    return annotations.get("csi.alpha.kubernetes.io/node-id") == str(server.id)


def _is_trusted(attachment: Manifest) -> bool:
    """Return False while the driver is still attaching or detaching the volume."""
    is_deleted = "deletionTimestamp" in attachment["metadata"]
    return bool(value_at(attachment, "status.attached")) and not is_deleted
