"""Decides the next action for one volume. It changes nothing."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.objects import not_ready_reason, qualified_name
from oxide_components.clients.kubernetes.services import node_of
from oxide_components.cluster.storage.attachments import misplacement_of
from oxide_components.cluster.storage.bindings import binding_obstacle
from oxide_components.cluster.storage.comparison import Comparison, claim_of
from oxide_components.cluster.storage.inventory import Manifest
from oxide_components.cluster.storage.mounts import is_on_outdated_worker, mount_reason, other_user
from oxide_components.cluster.storage.volumes import UnboundVolume, saved_claim, unbound_volume
from oxide_components.common.formats.paths import list_at, value_at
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
    body: Manifest | None = None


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
    for pv in comparison.kubernetes.pvs.get(str(volume.id), ()):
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
    if unbound.claim != binding.claim or binding_obstacle(unbound):
        return False
    if unbound.other_pv:
        return bool(value_at(unbound.live_claim, "metadata.uid") == binding.replaced_uid)
    return not unbound.awaits_claim


def _has_outdated_pods(unbound: UnboundVolume) -> bool:
    """Return whether an exchange would wait for pods whose kubelet does not see their deletion."""
    comparison = unbound.comparison
    pods = comparison.kubernetes.consumers[str(unbound.claim)] if unbound.other_pv else []
    return any(node_of(pod) in comparison.outdated_workers for pod in pods)


def _reservation(unbound: UnboundVolume, binding: Binding) -> Action:
    # A new pod could otherwise write to the volume beside a pod that Kubernetes does not know.
    if reason := mount_reason(unbound.comparison, unbound.volume):
        return Action(Do.WAIT, reason)
    if unbound.pv:
        patch = manifests.reservation(unbound, binding.storage_class)
        return Action(Do.UPDATE_PV, unbound.pv_name, patch)
    return Action(Do.CREATE_PV, unbound.pv_name, manifests.new_pv(unbound, binding.storage_class))


def _exchange_step(comparison: Comparison, pv: Manifest, saved: Manifest) -> Action:
    """A bound PVC cannot change its PV, so create it again from the copy on the reserving PV."""
    name = claim_of(pv)
    claim = comparison.kubernetes.claims.get(name)
    if claim is None:
        return Action(Do.CREATE_CLAIM, name, manifests.new_claim(saved))
    if claim["metadata"]["uid"] == saved["metadata"]["uid"]:
        return _removal_step(comparison, claim, saved)
    if not claim["spec"].get("volumeName"):
        return Action(Do.WAIT, f"PVC {name} is not bound yet")
    return Action(Do.END_EXCHANGE, qualified_name(pv), manifests.claim_metadata(saved))


def _removal_step(comparison: Comparison, claim: Manifest, saved: Manifest) -> Action:
    name = qualified_name(claim)
    current_pv = claim["spec"]["volumeName"]
    if comparison.kubernetes.reclaim_policies.get(current_pv, "Retain") != "Retain":
        return Action(Do.RETAIN, current_pv, manifests.RETAIN)
    if "deletionTimestamp" not in claim["metadata"]:
        return Action(Do.DELETE_CLAIM, name, manifests.new_claim(saved))
    # Kubernetes keeps the PVC while a scheduled pod has it, and schedules no new one.
    for pod in comparison.kubernetes.consumers[name]:
        if node_of(pod) and "deletionTimestamp" not in pod["metadata"]:
            return Action(Do.DELETE_POD, qualified_name(pod))
    return Action(Do.WAIT, f"PVC {name} is terminating, and waits for {_holder(comparison, claim)}")


def _holder(comparison: Comparison, claim: Manifest) -> str:
    """Name what keeps a deleted PVC."""
    if pods := list(filter(node_of, comparison.kubernetes.consumers[qualified_name(claim)])):
        return _pod_holder(comparison, pods[0])
    finalizers = list_at(claim, "metadata.finalizers")
    return f"its finalizer {listed(finalizers)}" if finalizers else "Kubernetes"


def _pod_holder(comparison: Comparison, pod: Manifest) -> str:
    name = qualified_name(pod)
    node = node_of(pod)
    if node in comparison.outdated_workers:
        return f"pod {name}, whose node {node} has not booted since the restore"
    if not_ready_reason(comparison.kubernetes.nodes.get(node)):
        return f"pod {name}, whose node {node} is not Ready"
    finalizers = list_at(pod, "metadata.finalizers")
    return f"the finalizer {listed(finalizers)} of pod {name}" if finalizers else f"pod {name}"


def _placement_step(comparison: Comparison, volume: BoundVolume) -> Action | None:
    misplacement = misplacement_of(comparison, volume)
    server = comparison.server_of(volume)
    if misplacement is None or other_user(comparison, volume):
        return None
    reason = mount_reason(comparison, volume)
    if server and misplacement.needs_detach and not reason:
        return Action(Do.DETACH, server.name)
    if misplacement.outdated:
        return Action(Do.DELETE_ATTACHMENT, misplacement.outdated[0])
    return Action(Do.WAIT, str(reason))
