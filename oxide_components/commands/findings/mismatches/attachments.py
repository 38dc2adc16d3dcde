"""
Detects volumes that are not attached where their VolumeAttachments say.

Kubernetes trusts a VolumeAttachment, and Hetzner's driver never takes a volume from another server.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.drain import is_finished
from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.clients.kubernetes.services import node_of
from oxide_components.clients.kubernetes.stale_nodes import is_stale
from oxide_components.commands.findings.finding import Finding, Severity
from oxide_components.commands.survey.inventory import Manifest
from oxide_components.common.formats.paths import list_at, value_at
from oxide_components.provider.addons.addon_guard import CSI_DRIVER

from .comparison import Comparison, claim_of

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


def attachment_findings(comparison: Comparison) -> Iterator[Finding]:
    for volume in comparison.hetzner.volumes.values():
        if misplacement := misplacement_of(comparison, volume):
            server = comparison.server_of(volume)
            actual = f"is attached to {server.name}" if server else "is not attached"
            node = misplacement.expected_node
            expected = f"on {node}" if node else "to be detached"
            step = f"run `{comparison.command}` ({PAGE})"
            if user := other_user(comparison, volume):
                step = f"{user} may use the volume. Unmount and detach it there, then {step}"
            yield Finding(
                misplacement.subject,
                f"its volume {volume.id} {actual}, but Kubernetes expects it {expected}",
                step,
                Severity.PROBLEM if node else Severity.WARNING,
            )


def other_user(comparison: Comparison, volume: BoundVolume) -> str | None:
    """Name a user of the volume whose mount Kubernetes cannot report."""
    server = comparison.server_of(volume)
    if server and comparison.is_used_elsewhere(volume):
        return f"server {server.id} is outside this cluster, and"
    return f"Talos on {server.name}" if server and comparison.is_data_disk(volume) else None


def mount_reason(comparison: Comparison, volume: BoundVolume) -> str | None:
    """Return why the volume may be mounted, now or soon. A detach could then corrupt it."""
    server = comparison.server_of(volume)
    if server is None or server.status == "off":
        return None
    if user := other_user(comparison, volume):
        return f"{user} may use it"
    name = comparison.node_names[server.id]
    if not _reports_status(comparison, name):
        return f"{name} is not Ready, and may use it"
    mounts = list_at(comparison.kubernetes.nodes[name].raw, "status.volumesInUse")
    if f"kubernetes.io/csi/{CSI_DRIVER}^{volume.id}" in mounts:
        return f"{name} still uses it"
    for pod in _pods_of(comparison, volume):
        is_staying = "deletionTimestamp" not in pod["metadata"]
        if node_of(pod) == name:
            return f"pod {qualified_name(pod)} is on {name}"
        if not (is_staying and _reports_status(comparison, node_of(pod))):
            return f"pod {qualified_name(pod)} has not settled on a Ready node"
    return None


def _reports_status(comparison: Comparison, name: str) -> bool:
    node = comparison.kubernetes.nodes.get(name)
    server = comparison.hetzner.nodes.get(name)
    if node is None or server is None or is_stale(node, server.id):
        return False
    return node.is_ready and comparison.kubernetes.has_current_lease.get(name, True)


def _pods_of(comparison: Comparison, volume: BoundVolume) -> Iterator[Manifest]:
    kubernetes = comparison.kubernetes
    for pv in kubernetes.pvs.get(str(volume.id), ()):
        claim = kubernetes.claims.get(claim_of(pv))
        if claim and claim["spec"].get("volumeName") in (None, qualified_name(pv)):
            yield from (pod for pod in kubernetes.consumers[claim_of(pv)] if not is_finished(pod))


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
