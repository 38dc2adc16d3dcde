"""Reports volumes that have lost their PVC, and PVs that have lost their volume."""

import shlex
from collections.abc import Collection, Iterator

from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.cluster.storage.bindings import (
    binding_obstacle,
    has_generated_name,
    is_certain,
)
from oxide_components.cluster.storage.comparison import Comparison, claim_of
from oxide_components.cluster.storage.inventory import KubernetesInventory
from oxide_components.cluster.storage.volumes import (
    PAGE,
    UnboundVolume,
    saved_claim,
    unbound_volumes,
)
from oxide_components.commands.findings.finding import Finding, Severity
from oxide_components.common.formats.paths import value_at


def claim_findings(comparison: Comparison) -> Iterator[Finding]:
    volumes = unbound_volumes(comparison)
    for unbound in volumes:
        # Only a warning, because the volume may have been kept on purpose.
        step = f"{_next_step(unbound)} ({PAGE})"
        yield Finding(f"volume {unbound.id}", unbound.description, step, Severity.WARNING)
    yield from _deleted_volumes(comparison, {unbound.claim for unbound in volumes})


def _next_step(unbound: UnboundVolume) -> str:
    if saved_claim(unbound.pv):
        return f"run `{unbound.comparison.command}`, which finishes the exchange"
    if unbound.awaits_claim:
        step = "a PV reserves it for a PVC of exactly that name"
        if has_generated_name(unbound):
            step += ". If Pulumi has generated that name, set it as metadata.name in your program"
        return step
    if obstacle := binding_obstacle(unbound):
        return obstacle
    if is_certain(unbound):
        if unbound.storage_class is None:
            return f"run `{unbound.command}`, which asks for its StorageClass"
        return f"run `{unbound.comparison.command}`"
    return (
        f"if the PVC needs this volume's data, run `{unbound.command}`. To keep the "
        f"volume without a PVC, run `hcloud volume remove-label {unbound.id} pvc-name`"
    )


def _claim_deletion(kubernetes: KubernetesInventory, claim: str, pv: str) -> str:
    """Delete the pods too, because Kubernetes keeps a PVC while they exist, and a retained PV."""
    namespace, _, name = claim.partition("/")
    others = [f"pod/{pod['metadata']['name']}" for pod in kubernetes.consumers[claim]]
    if kubernetes.reclaim_policies[pv] == "Retain":
        others.append(f"pv/{pv}")
    return shlex.join(
        ["kubectl", "-n", namespace, "delete", f"pvc/{name}", *others, "--ignore-not-found"]
    )


def _deleted_volumes(
    comparison: Comparison, with_successor: Collection[str | None]
) -> Iterator[Finding]:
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
                f"its pods, run `{_claim_deletion(kubernetes, claim, name)}` "
                "(docs/restore.md#a-pvc-has-lost-its-volume)"
            )
            yield Finding(f"PVC {claim}", problem, step)
        # With the policy Delete, the driver is about to delete the PV.
        elif pv["spec"]["persistentVolumeReclaimPolicy"] == "Retain":
            step = f"run `kubectl delete pv {name} --wait=false`"
            yield Finding(f"PV {name}", problem, step, Severity.WARNING)
