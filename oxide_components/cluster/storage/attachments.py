"""
Detects volumes that are not attached where their VolumeAttachments say, or may be mounted.

Kubernetes trusts a VolumeAttachment, and Hetzner's driver never takes a volume from another server.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.stale_nodes import is_stale
from oxide_components.clients.kubernetes.volumes import VolumeAttachment
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER

from .comparison import Comparison
from .volumes import ClusterVolume

PAGE: Final = "docs/restore.md#a-volume-is-on-the-wrong-server"


@dataclass(frozen=True, kw_only=True)
class Misplacement:
    subject: str
    """The volume's PVC, or else its PV."""
    expected_node: str | None
    needs_detach: bool
    outdated: Sequence[str]
    """The names of the VolumeAttachments that wrongly report it as attached."""


def misplacement_of(comparison: Comparison, volume: BoundVolume) -> Misplacement | None:
    static_pv = comparison.state.pvs.get(str(volume.id))
    pvs = comparison.lookup.pvs_of(volume) or ([static_pv] if static_pv else [])
    attachments = [*comparison.lookup.attachments_of(pv) for pv in pvs]
    elsewhere = [entry for entry in attachments if not _is_in_place(comparison, volume, entry)]
    # The driver may still be attaching or detaching the others.
    outdated = [entry.name for entry in elsewhere if entry.is_attached and not entry.is_terminating]
    needs_detach = comparison.hetzner.server_of(volume) is not None and elsewhere == attachments
    if not (pvs and (outdated or needs_detach)):
        return None
    pv = pvs[0]
    # Somebody may have attached a released volume to copy its data.
    if not attachments and (pv.phase == "Released" or other_user(comparison, volume)):
        return None
    return Misplacement(
        subject=f"PVC {pv.claim_name}" if pv.claim_name else f"PV {pv.name}",
        expected_node=elsewhere[0].node_name if elsewhere else None,
        needs_detach=needs_detach,
        outdated=outdated,
    )


def other_user(comparison: Comparison, volume: BoundVolume) -> str | None:
    """Name a user of the volume whose mount Kubernetes cannot report."""
    server = comparison.hetzner.server_of(volume)
    entry = ClusterVolume(comparison, volume)
    if server and entry.is_used_elsewhere:
        return f"server {server.id} outside this cluster"
    return f"Talos on {server.name}" if server and entry.is_data_disk else None


def is_on_outdated_worker(comparison: Comparison, volume: BoundVolume) -> bool:
    """Such a worker can run pods that the snapshot lacks, and does not report their mounts."""
    server = comparison.hetzner.server_of(volume)
    if server is None or server.status == "off":
        return False
    return comparison.hetzner.node_of(volume) in comparison.outdated_workers


def mount_reason(comparison: Comparison, volume: BoundVolume) -> str | None:
    """Return why the volume may be mounted, now or soon. A detach could then corrupt it."""
    server = comparison.hetzner.server_of(volume)
    if server is None or server.status == "off":
        return None
    if user := other_user(comparison, volume):
        return f"{user} may use it"
    name = comparison.hetzner.node_names[server.id]
    node = comparison.lookup.node(name)
    if node is None or not _reports_status(comparison, name):
        return f"{name} is not Ready, and may use it"
    if f"kubernetes.io/csi/{CSI_DRIVER}^{volume.id}" in node.volumes_in_use:
        return f"{name} still uses it"
    for pod in _pods_of(comparison, volume):
        if pod.node_name == name:
            return f"pod {pod.qualified_name} is on {name}"
        if pod.is_terminating or not _reports_status(comparison, pod.node_name):
            return f"pod {pod.qualified_name} has not settled on a Ready node"
    return None


def _is_in_place(comparison: Comparison, volume: BoundVolume, attachment: VolumeAttachment) -> bool:
    server = comparison.hetzner.server_of(volume)
    if server is None:
        return False
    if comparison.hetzner.node_of(volume) == attachment.node_name:
        return True
    # For a node whose server was renamed, or lacks the cluster's labels.
    return attachment.annotations.get("csi.alpha.kubernetes.io/node-id") == str(server.id)


def _reports_status(comparison: Comparison, name: str) -> bool:
    node = comparison.lookup.node(name)
    server = comparison.hetzner.nodes.get(name)
    if node is None or server is None or is_stale(node, server.id):
        return False
    heartbeat = comparison.lookup.heartbeat(name)
    return node.is_ready and (heartbeat is None or comparison.kubernetes.is_recent(heartbeat))


def _pods_of(comparison: Comparison, volume: BoundVolume) -> Iterator[Pod]:
    lookup = comparison.lookup
    for pv in lookup.pvs_of(volume):
        claim = lookup.claim(pv.claim_name)
        if claim and claim.volume_name in ("", pv.name):
            yield from (pod for pod in lookup.consumers(pv.claim_name) if not pod.is_finished)
