"""Reports in one line the volumes that have outlived their PVC, and are still billed."""

from collections.abc import Collection, Iterator
from typing import Final

from oxide_components.clients.hetzner.billing import Billing
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.volumes import PersistentVolume
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.cluster.storage.unused_volumes import unused_volumes
from oxide_components.commands.findings.finding import Finding, Severity
from oxide_components.errors import listed

PAGE: Final = "docs/storage.md#when-a-pvc-is-deleted"


def may_have_unused(api: KubernetesApi, billing: Billing) -> bool:
    """Return False if one request shows that the whole comparison would find none."""
    pvs = api.all(PersistentVolume)
    without_pv = billing.volume_ids - {pv.volume_handle for pv in pvs}
    return bool(without_pv) or any(pv.phase == "Released" for pv in pvs)


def unused_findings(
    comparison: Comparison, billing: Billing | None, reported: Collection[str] = ()
) -> Iterator[Finding]:
    """Yield nothing if each unused volume is among the `reported` subjects."""
    unused = unused_volumes(comparison)
    if not all(entry.pv for entry in unused):
        # The driver may have deleted a volume and its PV between the two listings.
        existing = comparison.hetzner.current().volumes
        unused = [entry for entry in unused if entry.id in existing]
    if all(f"volume {entry.id}" in reported for entry in unused):
        return
    size = sum(entry.volume.size for entry in unused)
    cost = "are billed"
    if billing:
        cost = f"cost {size * billing.gigabyte_price:.2f} {billing.currency} a month"
    problem = f"{size} GB without a PVC {cost} (IDs: {listed([entry.id for entry in unused], 5)})"
    if replaced := [entry.claim for entry in unused if entry.claim and entry.other_pv]:
        problem += f", although PVC {listed(sorted(set(replaced)), 3)} exists with another volume"
    only_id = unused[0].id if len(unused) == 1 else "ID"
    deletion = f"To delete one with its data, run `oxide volumes delete {only_id}`"
    if comparison.is_restore_unsettled:
        deletion = "Finish the restore before you delete one, which may have been used since"
    step = (
        "`oxide volumes` lists them. To give one back to its PVC, run "
        f"`{comparison.command} {only_id}`. {deletion} ({PAGE})"
    )
    yield Finding("unused volumes", problem, step, Severity.WARNING)
