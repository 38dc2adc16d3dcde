"""Reports volumes that have lost their PVC, and PVs that have lost their volume."""

import shlex
from collections.abc import Collection, Iterator

from oxide_components.clients.kubernetes.drain import has_controller
from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.commands.findings.finding import Finding, Severity
from oxide_components.commands.survey.inventory import KubernetesInventory
from oxide_components.common.formats.paths import value_at
from oxide_components.errors import listed

from .comparison import Comparison, claim_of
from .unbound import PAGE, UnboundVolume, saved_claim, unbound_volumes


def claim_findings(comparison: Comparison) -> Iterator[Finding]:
    volumes = unbound_volumes(comparison)
    for unbound in volumes:
        # Only a warning, because the volume may have been kept on purpose.
        step = f"{_next_step(unbound)} ({PAGE})"
        yield Finding(f"volume {unbound.id}", unbound.description, step, Severity.WARNING)
    yield from _deleted_volumes(comparison, {unbound.claim for unbound in volumes})


def binding_obstacle(unbound: UnboundVolume) -> str | None:
    """Return what the user has to do before `oxide reconnect` can bind the volume."""
    kubernetes = unbound.comparison.kubernetes
    command = f"`oxide reconnect {unbound.id}`"
    if unbound.claim is None:
        return (
            "its label may have only the end of the PVC's name, and no PVC or StatefulSet shows "
            f"the whole name. Deploy the application, then run {command}"
        )
    if any(rival.is_reserved for rival in unbound.rivals()):
        return (
            "another volume is reserved for that PVC. To use this one instead, wait until the PVC "
            f"exists, then run {command}"
        )
    classes = kubernetes.storage_classes
    if not classes or unbound.storage_class not in (None, *classes):
        return f"create its StorageClass, then run {command}"
    if unbound.requested_size > unbound.volume.size:
        resize = f"hcloud volume resize {unbound.id} --size {unbound.requested_size}"
        return f"the PVC requests more than its size. Run `{resize}`, then {command}"
    if unbound.has_other_mode:
        deletion = f"kubectl delete pv {unbound.pv_name}"
        return f"its PV has another volumeMode than the PVC. Run `{deletion}`, which keeps the volume, then {command}"
    pods = kubernetes.consumers[unbound.claim] if unbound.other_pv else []
    if lone_pods := [qualified_name(pod) for pod in pods if not has_controller(pod)]:
        return (
            f"no controller would recreate pod {listed(lone_pods)}. Delete it, then run {command}"
        )
    return None


def needs_choice(unbound: UnboundVolume) -> bool:
    """Return whether only the user can know that the PVC should get this volume."""
    return bool(unbound.other_pv or unbound.is_released or unbound.rivals())


def has_generated_name(unbound: UnboundVolume) -> bool:
    annotations = value_at(unbound.recorded_claim, "metadata.annotations") or {}
    return "pulumi.com/autonamed" in annotations


def _next_step(unbound: UnboundVolume) -> str:
    if saved_claim(unbound.pv):
        return "run `oxide reconnect`, which finishes the exchange"
    if unbound.awaits_claim:
        step = "a PV reserves it for a PVC of exactly that name"
        if has_generated_name(unbound):
            step += ". Pulumi would generate another, so set it as metadata.name in your program"
        return step
    if obstacle := binding_obstacle(unbound):
        return obstacle
    if unbound.is_needed and not needs_choice(unbound):
        if unbound.storage_class is None:
            return f"run `oxide reconnect {unbound.id}`, which asks for its StorageClass"
        return f"run `{unbound.comparison.command}`"
    return (
        f"if the PVC needs this volume's data, run `oxide reconnect {unbound.id}`. To keep the "
        f"volume without a PVC, run `hcloud volume remove-label {unbound.id} pvc-name`"
    )


def _claim_deletion(kubernetes: KubernetesInventory, claim: str) -> str:
    """Delete the pods too, because Kubernetes keeps a PVC while they exist."""
    namespace, _, name = claim.partition("/")
    pods = [f"pod/{pod['metadata']['name']}" for pod in kubernetes.consumers[claim]]
    return shlex.join(
        ["kubectl", "-n", namespace, "delete", f"pvc/{name}", *pods, "--ignore-not-found"]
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
                f"its pods, run `{_claim_deletion(kubernetes, claim)}` "
                "(docs/restore.md#a-pvc-has-lost-its-volume)"
            )
            yield Finding(f"PVC {claim}", problem, step)
        # With the policy Delete, the driver is about to delete the PV.
        elif pv["spec"]["persistentVolumeReclaimPolicy"] == "Retain":
            step = f"run `kubectl delete pv {name} --wait=false`"
            yield Finding(f"PV {name}", problem, step, Severity.WARNING)
