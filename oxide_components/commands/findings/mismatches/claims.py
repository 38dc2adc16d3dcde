"""Detects volumes that have lost their PVC, and PVs that have lost their volume."""

from collections import Counter
from collections.abc import Collection, Iterator
from typing import Final

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.commands.findings.finding import Finding, Severity
from oxide_components.commands.survey.inventory import recorded_ids, recorded_objects
from oxide_components.common.facts.naming import LABEL_CLUSTER, LABEL_NETWORK
from oxide_components.common.formats.paths import value_at
from oxide_components.provider.teardown.verify_objects import is_test_volume

from .attachments import unmount_advice
from .binding import PAGE, UnboundVolume, binding_advice, claim_deletion
from .comparison import Comparison, claim_of

_MAX_LABEL_LENGTH: Final = 63


def claim_findings(comparison: Comparison) -> Iterator[Finding]:
    unbound_volumes = list(_unbound_volumes(comparison))
    candidates = Counter(unbound.claim for unbound in unbound_volumes)
    for unbound in unbound_volumes:
        volume = unbound.volume
        step = unmount_advice(comparison, volume) or binding_advice(comparison.kubernetes, unbound)
        if candidates[unbound.claim] > 1 and not unbound.reservation:
            # With two PVs, Kubernetes could bind the wrong one.
            step = (
                "several volumes were created for this PVC. Unless this one has the data that it "
                f"needs, run `hcloud volume remove-label {volume.id} pvc-name`, which keeps the "
                f"volume. Then run `oxide diagnose` again ({PAGE})"
            )
        # Only a warning, because the volume may have been kept on purpose.
        yield Finding(
            f"volume {volume.id}", _description(comparison, unbound), step, Severity.WARNING
        )
    yield from _deleted_volumes(comparison, candidates)


def _unbound_volumes(comparison: Comparison) -> Iterator[UnboundVolume]:
    claims = comparison.kubernetes.claims
    by_labels = {_as_labelled(name): name for name in claims}
    recorded = recorded_objects(comparison.cluster, "PersistentVolumeClaim")
    for volume in _provisioned_volumes(comparison):
        pvs = comparison.kubernetes.pvs.get(str(volume.id), [])
        if not all(claim_of(pv) and value_at(pv, "status.phase") == "Available" for pv in pvs):
            continue
        uid = volume.labels["pv-name"].removeprefix("pvc-")
        labelled = f"{volume.labels['pvc-namespace']}/{volume.labels['pvc-name']}"
        name = claim_of(pvs[0]) if pvs else by_labels.get(labelled, labelled)
        live = claims.get(name)
        is_being_created = live and live["metadata"]["uid"] == uid
        if is_being_created and not value_at(live, "spec.volumeName"):
            continue
        yield UnboundVolume(
            volume=volume,
            claim=name,
            live_claim=live,
            recorded_claim=recorded.get(uid),
            reservation=pvs[0] if pvs else None,
        )


def _provisioned_volumes(comparison: Comparison) -> Iterator[BoundVolume]:
    """Yield the volumes that the cluster's driver has created, unless they have another use now."""
    owner = {LABEL_CLUSTER: comparison.cluster.name, LABEL_NETWORK: comparison.network.network_id}
    declared = recorded_ids(comparison.cluster, "hcloud:index/volume:Volume")
    for volume_id, volume in comparison.hetzner.volumes.items():
        if volume_id in declared or is_test_volume(volume) or comparison.is_used_elsewhere(volume):
            continue
        has_claim = volume.labels.keys() >= {"pv-name", "pvc-name", "pvc-namespace"}
        if has_claim and owner.items() <= volume.labels.items():
            yield volume


def _as_labelled(claim: str) -> str:
    """Hetzner's driver keeps only the end of a long name."""
    namespace, _, name = claim.partition("/")
    return f"{namespace}/{name[-_MAX_LABEL_LENGTH:].lstrip('-.')}"


def _description(comparison: Comparison, unbound: UnboundVolume) -> str:
    state = "is not bound" if unbound.live_claim else "does not exist"
    if unbound.other_pv:
        state = f"uses the PV {unbound.other_pv}"
        volume_id = comparison.kubernetes.volume_ids.get(unbound.other_pv, "")
        if current := comparison.hetzner.volumes.get(volume_id):
            state = f"uses volume {current.id} from {_creation_time(current)}"
    return f"was created for PVC {unbound.claim} on {_creation_time(unbound.volume)}, but that PVC {state}"


def _creation_time(volume: BoundVolume) -> str:
    return f"{volume.created:%Y-%m-%d %H:%M} UTC"


def _deleted_volumes(comparison: Comparison, with_successor: Collection[str]) -> Iterator[Finding]:
    """The PVCs in `with_successor` were created again, and may have data after all."""
    kubernetes = comparison.kubernetes
    missing = sorted(kubernetes.pvs.keys() - comparison.hetzner.volumes.keys())
    for pv in (pv for volume_id in missing for pv in kubernetes.pvs[volume_id]):
        name = qualified_name(pv)
        claim = claim_of(pv)
        problem = f"its volume {pv['spec']['csi']['volumeHandle']} is not in the Hetzner project"
        is_bound = value_at(kubernetes.claims.get(claim), "spec.volumeName") == name
        if is_bound and claim in with_successor:
            yield Finding(f"PVC {claim}", problem, "follow the advice for its other volume above")
        elif is_bound:
            step = (
                "a deleted volume's data can only come from a volume backup. To delete the PVC and "
                f"its pods, run `{claim_deletion(kubernetes, claim)}` "
                "(docs/restore.md#a-pvc-has-lost-its-volume)"
            )
            yield Finding(f"PVC {claim}", problem, step)
        # With the policy Delete, the driver is about to delete the PV.
        elif pv["spec"]["persistentVolumeReclaimPolicy"] == "Retain":
            step = f"run `kubectl delete pv {name} --wait=false`"
            yield Finding(f"PV {name}", problem, step, Severity.WARNING)
