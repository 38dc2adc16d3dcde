"""
Detects volumes that are not attached where their VolumeAttachments say.

Kubernetes trusts a VolumeAttachment, and Hetzner's driver never takes a volume from another server.
"""

from collections.abc import Iterator, Sequence

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.commands.findings.finding import Finding, Severity
from oxide_components.commands.survey.inventory import Manifest
from oxide_components.common.formats.paths import list_at, value_at
from oxide_components.provider.addons.addon_guard import CSI_DRIVER

from .comparison import Comparison, claim_of


def attachment_findings(comparison: Comparison) -> Iterator[Finding]:
    for volume_id, pvs in comparison.kubernetes.pvs.items():
        if volume := comparison.hetzner.volumes.get(volume_id):
            yield from _misplaced(comparison, volume, pvs)


def unmount_advice(comparison: Comparison, volume: BoundVolume) -> str | None:
    """Return what must come first if the volume may be mounted. A detach could then corrupt it."""
    server = comparison.server_of(volume)
    if server is None or server.status == "off":
        return None
    if comparison.is_used_elsewhere(volume):
        return (
            f"server {server.id} is outside this cluster, and may use the volume. Unmount it there, "
            f"then run `hcloud volume detach {volume.id}` and `oxide diagnose`"
        )
    name = comparison.node_names[server.id]
    node = comparison.kubernetes.nodes.get(name)
    mount = f"kubernetes.io/csi/{CSI_DRIVER}^{volume.id}"
    if node and node.is_ready and mount not in list_at(node.raw, "status.volumesInUse"):
        return None
    addresses = (link.ip for link in server.private_net if comparison.network.has_address(link.ip))
    return (
        f"a pod on {name} may still use the volume. Run `talosctl -n {next(addresses, name)} "
        "service kubelet restart`, which stops the pods that Kubernetes does not know. After two "
        "minutes, run `oxide diagnose` again (docs/restore.md#a-volume-is-on-the-wrong-server)"
    )


def _misplaced(
    comparison: Comparison, volume: BoundVolume, pvs: Sequence[Manifest]
) -> Iterator[Finding]:
    by_pv = comparison.kubernetes.attachments
    attachments = [attachment for pv in pvs for attachment in by_pv[qualified_name(pv)]]
    elsewhere = [entry for entry in attachments if not _is_in_place(comparison, volume, entry)]
    stale = [attachment for attachment in elsewhere if _is_trusted(attachment)]
    server = comparison.server_of(volume)
    needs_detach = server is not None and elsewhere == attachments
    if not (stale or needs_detach):
        return
    if not attachments and comparison.is_used_elsewhere(volume):
        return

    commands = [f"hcloud volume detach {volume.id}"] if needs_detach else []
    if names := " ".join(map(qualified_name, stale)):
        commands.append(f"kubectl delete volumeattachment {names} --ignore-not-found --wait=false")
    step = f"run `{' && '.join(commands)}`. Kubernetes then attaches it where a pod needs it"
    if needs_detach:
        step = unmount_advice(comparison, volume) or step

    claim = claim_of(pvs[0])
    actual = f"is attached to {server.name}" if server else "is not attached"
    expected = f"on {elsewhere[0]['spec']['nodeName']}" if elsewhere else "to be detached"
    yield Finding(
        f"PVC {claim}" if claim else f"PV {qualified_name(pvs[0])}",
        f"its volume {volume.id} {actual}, but Kubernetes expects it {expected}",
        step,
        Severity.PROBLEM if attachments else Severity.WARNING,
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
