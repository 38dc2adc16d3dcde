"""Reports volumes that have lost their PVC, and PVs that have lost their volume."""

import shlex
from collections.abc import Collection, Iterator

from oxide_components.clients.kubernetes.volumes import PersistentVolume
from oxide_components.cluster.storage.bindings import (
    PAGE,
    UnboundVolume,
    saved_claim,
    unbound_volumes,
)
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.cluster.storage.inventory import KubernetesInventory
from oxide_components.commands.findings.finding import Finding, Severity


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
        if unbound.has_generated_name:
            step += ". If Pulumi has generated that name, set it as metadata.name in your program"
        return step
    if obstacle := unbound.obstacle:
        return obstacle
    if unbound.is_certain:
        if unbound.storage_class is None:
            return f"run `{unbound.command}`, which asks for its StorageClass"
        return f"run `{unbound.comparison.command}`"
    return (
        f"if the PVC needs this volume's data, run `{unbound.command}`. To keep the "
        f"volume without a PVC, run `hcloud volume remove-label {unbound.id} pvc-name`"
    )


def _claim_deletion(kubernetes: KubernetesInventory, pv: PersistentVolume) -> str:
    """Delete the pods too, because Kubernetes keeps a PVC while they exist, and a retained PV."""
    namespace, _, name = pv.claim_name.partition("/")
    others = [f"pod/{pod.name}" for pod in kubernetes.consumers(pv.claim_name)]
    if pv.is_retained:
        others.append(f"pv/{pv.name}")
    return shlex.join(
        ["kubectl", "-n", namespace, "delete", f"pvc/{name}", *others, "--ignore-not-found"]
    )


def _deleted_volumes(
    comparison: Comparison, with_successor: Collection[str | None]
) -> Iterator[Finding]:
    """The PVCs in `with_successor` were created again, and may have data after all."""
    kubernetes = comparison.kubernetes
    pvs = (pv for pv in kubernetes.driver_pvs if pv.volume_handle not in comparison.hetzner.volumes)
    for pv in sorted(pvs, key=lambda pv: pv.volume_handle):
        claim = pv.claim_name
        problem = f"its volume {pv.volume_handle} is not in the Hetzner project"
        live_claim = kubernetes.claim(claim)
        is_bound = live_claim and live_claim.volume_name == pv.name
        if is_bound and claim in with_successor:
            yield Finding(f"PVC {claim}", problem, "follow the advice for its other volume above")
        elif is_bound:
            step = (
                "a deleted volume's data can only come from a volume backup. To delete the PVC and "
                f"its pods, run `{_claim_deletion(kubernetes, pv)}` "
                "(docs/restore.md#a-pvc-has-lost-its-volume)"
            )
            yield Finding(f"PVC {claim}", problem, step)
        # With the policy Delete, the driver is about to delete the PV.
        elif pv.is_retained:
            step = f"run `kubectl delete pv {pv.name} --wait=false`"
            yield Finding(f"PV {pv.name}", problem, step, Severity.WARNING)
