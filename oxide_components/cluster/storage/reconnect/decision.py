"""Decides the next action for one volume. It changes nothing."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.nodes import not_ready_reason
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.volumes import PersistentVolume, PersistentVolumeClaim
from oxide_components.cluster.storage.attachments import (
    is_on_outdated_worker,
    misplacement_of,
    mount_reason,
    other_user,
)
from oxide_components.cluster.storage.bindings import UnboundVolume, saved_claim, unbound_volume
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.errors import listed

from . import manifests


class Do(StrEnum):
    WAIT = "waiting"
    DETACH = "detaching it from"
    DELETE_ATTACHMENT = "deleting the outdated VolumeAttachment"
    CREATE_PV = "reserving it with the PV"
    UPDATE_PV = "reserving the PV"
    RETAIN = "retaining the PVC's current PV"
    DELETE_CLAIM = "deleting PVC"
    DELETE_POD = "deleting pod"
    CREATE_CLAIM = "creating PVC"
    END_EXCHANGE = "ending the exchange on the PV"


@dataclass(frozen=True)
class Action:
    do: Do
    target: str
    """The qualified name of the object that it changes, or the reason to wait."""
    body: Mapping[str, Any] | None = None
    claim: PersistentVolumeClaim | None = None
    """The copy of the PVC that an exchange creates again."""


@dataclass(frozen=True, kw_only=True)
class Binding:
    """The user's consent to reserve a volume for a PVC."""

    claim: str
    storage_class: str
    replaced_uid: str | None = None
    """In an exchange, the UID of the PVC that has another volume."""


def next_action(
    comparison: Comparison, volume: BoundVolume, bindings: Mapping[str, Binding]
) -> Action | None:
    for pv in comparison.lookup.pvs_of(volume):
        if saved := saved_claim(pv):
            return _exchange_step(comparison, pv, saved)
    unbound = unbound_volume(comparison, volume)
    binding = bindings.get(str(volume.id))
    if is_on_outdated_worker(comparison, volume):
        return None
    if unbound and binding and _is_due(unbound, binding):
        return None if _has_outdated_pods(unbound) else _reservation(unbound, binding)
    return _placement_step(comparison, volume)


def _is_due(unbound: UnboundVolume, binding: Binding) -> bool:
    """The consent ends if the PVC has got another volume since the question."""
    if unbound.claim != binding.claim or unbound.obstacle:
        return False
    if unbound.other_pv:
        return unbound.replaced_uid == binding.replaced_uid
    return not unbound.awaits_claim


def _has_outdated_pods(unbound: UnboundVolume) -> bool:
    """Return whether an exchange would wait for pods whose kubelet does not see their deletion."""
    comparison = unbound.comparison
    pods = comparison.lookup.consumers(str(unbound.claim)) if unbound.other_pv else ()
    return any(pod.node_name in comparison.outdated_workers for pod in pods)


def _reservation(unbound: UnboundVolume, binding: Binding) -> Action:
    # A new pod could otherwise write to the volume beside a pod that Kubernetes does not know.
    if reason := mount_reason(unbound.comparison, unbound.volume):
        return Action(Do.WAIT, reason)
    if unbound.pv:
        patch = manifests.reservation(unbound, binding.storage_class)
        return Action(Do.UPDATE_PV, unbound.pv_name, patch)
    return Action(Do.CREATE_PV, unbound.pv_name, manifests.new_pv(unbound, binding.storage_class))


def _exchange_step(
    comparison: Comparison, pv: PersistentVolume, saved: PersistentVolumeClaim
) -> Action:
    """A bound PVC cannot change its PV, so create it again from the copy on the reserving PV."""
    claim = comparison.lookup.claim(pv.claim_name)
    if claim is None:
        return Action(Do.CREATE_CLAIM, pv.claim_name, claim=saved)
    if claim.uid == saved.uid:
        return _removal_step(comparison, claim, saved)
    if not claim.volume_name:
        return Action(Do.WAIT, f"PVC {pv.claim_name} is not bound yet")
    return Action(Do.END_EXCHANGE, pv.name, claim=saved)


def _removal_step(
    comparison: Comparison, claim: PersistentVolumeClaim, saved: PersistentVolumeClaim
) -> Action:
    name = claim.qualified_name
    current_pv = comparison.lookup.pv(claim.volume_name)
    if current_pv and not current_pv.is_retained:
        return Action(Do.RETAIN, current_pv.name, {"spec": manifests.RETAIN})
    if not claim.is_terminating:
        return Action(Do.DELETE_CLAIM, name, claim=saved)
    # Kubernetes keeps the PVC while a scheduled pod has it, and schedules no new one.
    pods = [pod for pod in comparison.lookup.consumers(name) if pod.node_name]
    for pod in pods:
        if not pod.is_terminating:
            return Action(Do.DELETE_POD, pod.qualified_name)
    holder = f"its finalizer {listed(claim.finalizers)}" if claim.finalizers else "Kubernetes"
    if pods:
        holder = _pod_holder(comparison, pods[0])
    return Action(Do.WAIT, f"PVC {name} is terminating, and waits for {holder}")


def _pod_holder(comparison: Comparison, pod: Pod) -> str:
    """Name what keeps a deleted pod."""
    name = f"pod {pod.qualified_name}"
    if pod.node_name in comparison.outdated_workers:
        return f"{name}, whose node {pod.node_name} has not booted since the restore"
    if not_ready_reason(comparison.lookup.node(pod.node_name)):
        return f"{name}, whose node {pod.node_name} is not Ready"
    return f"the finalizer {listed(pod.finalizers)} of {name}" if pod.finalizers else name


def _placement_step(comparison: Comparison, volume: BoundVolume) -> Action | None:
    misplacement = misplacement_of(comparison, volume)
    server = comparison.hetzner.server_of(volume)
    if misplacement is None or other_user(comparison, volume):
        return None
    reason = mount_reason(comparison, volume)
    if server and misplacement.needs_detach and not reason:
        return Action(Do.DETACH, server.name)
    if misplacement.outdated:
        return Action(Do.DELETE_ATTACHMENT, misplacement.outdated[0])
    return Action(Do.WAIT, str(reason))
