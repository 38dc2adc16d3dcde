"""Decides whether an unbound volume can be given to its PVC, and who has to decide that."""

import re

from oxide_components.clients.kubernetes.drain import has_controller
from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.common.formats.paths import value_at
from oxide_components.errors import listed

from .lost_objects import GENERATED_SUFFIX
from .volumes import UnboundVolume


def binding_obstacle(unbound: UnboundVolume) -> str | None:
    """Return what the user has to do before `oxide reconnect` can bind the volume."""
    kubernetes = unbound.comparison.kubernetes
    command = f"`{unbound.command}`"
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


def is_certain(unbound: UnboundVolume) -> bool:
    """Return False if only the user can know that the PVC should get this volume."""
    return unbound.is_needed and not (unbound.other_pv or unbound.is_released or unbound.rivals())


def has_generated_name(unbound: UnboundVolume) -> bool:
    """Only the name is left to show that once a refresh has dropped the PVC from the state."""
    if unbound.recorded_claim is None and unbound.live_claim is None:
        return bool(re.search(f"{GENERATED_SUFFIX}$", unbound.claim or ""))
    annotations = value_at(unbound.recorded_claim, "metadata.annotations") or {}
    return "pulumi.com/autonamed" in annotations
