"""Reports the volumes that the reclaim policy `Retain` has kept after their PVC was deleted."""

import json
import shlex
from collections.abc import Iterator
from typing import Final

from oxide_components.clients.hetzner.billing import Billing
from oxide_components.clients.kubernetes.volumes import PersistentVolume
from oxide_components.cluster.hetzner.deletion_refusals import is_protected
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.cluster.storage.volumes import ClusterVolume, VolumeState, cluster_volumes
from oxide_components.commands.findings.finding import Finding, Severity

PAGE: Final = "docs/storage.md#when-a-pvc-is-deleted"


def released_findings(comparison: Comparison, billing: Billing | None) -> Iterator[Finding]:
    for released in cluster_volumes(comparison):
        pv = released.pv
        if not (pv and pv.is_retained and released.binding == VolumeState.RELEASED):
            continue
        if not released.is_for_claim or released.has_other_use or released.may_be_wanted_again:
            continue
        problem = f"is released, and {_cost(released, billing)}. It {released.description}"
        step = f"to give it back to the PVC, run `{released.command}`. {_deletion(released, pv)}"
        yield Finding(f"volume {released.id}", problem, f"{step} ({PAGE})", Severity.WARNING)


def _cost(released: ClusterVolume, billing: Billing | None) -> str:
    size = released.volume.size
    if billing is None:
        return f"its {size} GB are billed"
    return f"its {size} GB cost {size * billing.gigabyte_price:.2f} {billing.currency} a month"


def _deletion(released: ClusterVolume, pv: PersistentVolume) -> str:
    comparison = released.comparison
    if comparison.is_restore_unsettled:
        return "It may have been used again after the snapshot, so finish the restore before you delete it"
    # Hetzner's driver would take it from the server, even if it is mounted there.
    if server := comparison.hetzner.server_of(released.volume):
        return f"To delete it, first detach it from {server.name}, then check again"
    if is_protected(released.volume):
        return "To delete it, first disable its protection at Hetzner, then check again"
    return f"To delete it with its data, run `{_deletion_command(pv)}`"


def _deletion_command(pv: PersistentVolume) -> str:
    """The API server rejects the patch if the PV has been reserved or bound again meanwhile."""
    patch = [
        {"op": "test", "path": "/status/phase", "value": "Released"},
        {"op": "test", "path": "/spec/claimRef/uid", "value": pv.claim_uid},
        {"op": "replace", "path": "/spec/persistentVolumeReclaimPolicy", "value": "Delete"},
    ]
    text = json.dumps(patch, separators=(",", ":"))
    return shlex.join(["kubectl", "patch", "pv", pv.name, "--type=json", "-p", text])
