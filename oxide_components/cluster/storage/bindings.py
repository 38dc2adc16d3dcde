"""Decides whether a volume without its PVC can be given to it, and who has to decide that."""

import json
import re
from collections.abc import Iterator
from functools import cached_property
from typing import Final

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.volumes import PersistentVolume, PersistentVolumeClaim
from oxide_components.common.formats.quantities import gibibytes
from oxide_components.errors import listed

from .comparison import Comparison
from .labels import GENERATED_SUFFIX, labelled_claim
from .volumes import ClusterVolume, VolumeState

PAGE: Final = "docs/restore.md#a-volume-has-lost-its-pvc"

EXCHANGE: Final = "oxide/replaced-pvc"
"""The annotation of a PV that holds a copy of its PVC while `oxide reconnect` recreates that."""


class UnboundVolume(ClusterVolume):
    """A volume that `oxide reconnect` may give to its PVC."""

    @property
    def obstacle(self) -> str | None:
        """What the user has to do before `oxide reconnect` can bind the volume."""
        comparison = self.comparison
        command = f"`{self.command}`"
        if self.claim is None:
            return (
                "its label may have only the end of the PVC's name, and no PVC or StatefulSet shows "
                f"the whole name. Deploy the application, then run {command}"
            )
        if any(rival.is_reserved for rival in self._rivals_with_pv()):
            return (
                "another volume is reserved for that PVC. To use this one instead, wait until the PVC "
                f"exists, then run {command}"
            )
        classes = comparison.kubernetes.storage_classes
        if not classes or self.storage_class not in (None, *classes):
            return f"create its StorageClass, then run {command}"
        if self._requested_size > self.volume.size:
            resize = f"hcloud volume resize {self.id} --size {self._requested_size}"
            return f"the PVC requests more than its size. Run `{resize}`, then {command}"
        if self._has_other_mode:
            deletion = f"kubectl delete pv {self.pv_name}"
            return f"its PV has another volumeMode than the PVC. Run `{deletion}`, which keeps the volume, then {command}"
        pods = comparison.lookup.consumers(self.claim) if self.other_pv else ()
        if lone_pods := [pod.qualified_name for pod in pods if pod.controller is None]:
            return f"no controller would recreate pod {listed(lone_pods)}. Delete it, then run {command}"
        return None

    @property
    def is_certain(self) -> bool:
        """False if only the user can know that the PVC should get this volume."""
        is_released = self.pv and self.pv.claim_uid
        return self.is_needed and not (self.other_pv or is_released or any(self.rivals()))

    @property
    def replaced_uid(self) -> str | None:
        """The UID of the PVC, if it has another volume, so that an exchange must replace it."""
        return self.live_claim.uid if self.live_claim and self.other_pv else None

    @property
    def awaits_claim(self) -> bool:
        """Whether Kubernetes binds it to the PVC without further help."""
        pv = self.pv
        if pv is None or not self.is_reserved:
            return False
        if self.other_pv or saved_claim(pv) or self._has_other_mode:
            return False
        wanted_modes = self.live_claim.access_modes if self.live_claim else ()
        is_large_enough = self._requested_size <= gibibytes(pv.capacity)
        return is_large_enough and set(wanted_modes) <= set(pv.access_modes)

    @property
    def has_generated_name(self) -> bool:
        """Only the name is left to show that once a refresh has dropped the PVC from the state."""
        if self.recorded_claim:
            return "pulumi.com/autonamed" in self.recorded_claim.annotations
        return not self.live_claim and bool(re.search(f"{GENERATED_SUFFIX}$", self.claim or ""))

    @cached_property
    def model(self) -> PersistentVolume | PersistentVolumeClaim | None:
        """The object that shows its StorageClass and modes."""
        if self.pv and self.pv.storage_class:
            return self.pv
        return self.comparison.origins.model(self.volume, self.claim or "", self.live_claim)

    @property
    def storage_class(self) -> str | None:
        if self.model and self.model.storage_class:
            return self.model.storage_class
        classes = {*self.comparison.kubernetes.storage_classes, *self.comparison.state.class_names}
        return classes.pop() if len(classes) == 1 else None

    def rivals(self) -> Iterator[UnboundVolume]:
        """Yield the other volumes that could have the PVC's data."""
        yield from self._rivals_with_pv()
        for volume in self.comparison.hetzner.by_labelled_claim[labelled_claim(self.volume)]:
            rival = self._as_rival(volume)
            if rival and not (rival.pv and rival.pv.claim_name == self.claim):
                yield rival

    def _rivals_with_pv(self) -> Iterator[UnboundVolume]:
        for pv in self.comparison.kubernetes.by_claim.get(self.claim or "", ()):
            volume = self.comparison.hetzner.volumes.get(pv.volume_handle)
            if volume and (rival := self._as_rival(volume)):
                yield rival

    def _as_rival(self, volume: BoundVolume) -> UnboundVolume | None:
        other = unbound_volume(self.comparison, volume) if volume.id != self.volume.id else None
        return other if other and other.claim == self.claim else None

    @property
    def _requested_size(self) -> int:
        """The GiB that the PVC requests now."""
        return gibibytes(self.live_claim.request) if self.live_claim else 0

    @property
    def _has_other_mode(self) -> bool:
        """Whether only one of its PV and the PVC is a raw block device."""
        modes = {entry.volume_mode for entry in (self.pv, self.live_claim) if entry}
        return len(modes - {""}) > 1


def unbound_volume(comparison: Comparison, volume: BoundVolume) -> UnboundVolume | None:
    unbound = UnboundVolume(comparison, volume)
    if not unbound.is_for_claim or unbound.has_other_use:
        return None
    match unbound.binding:
        case VolumeState.WITHOUT_PV | VolumeState.RESERVED:
            return unbound
        case VolumeState.RELEASED if unbound.may_be_wanted_again:
            return unbound
    return None


def unbound_volumes(comparison: Comparison) -> list[UnboundVolume]:
    volumes = comparison.hetzner.volumes.values()
    return [unbound for volume in volumes if (unbound := unbound_volume(comparison, volume))]


def reservable_losses(comparison: Comparison) -> list[UnboundVolume]:
    """Return the lost volumes that only need a PV, now or after their `obstacle` is removed."""
    volumes = unbound_volumes(comparison)
    return [unbound for unbound in volumes if unbound.is_lost and not unbound.other_pv]


def saved_claim(pv: PersistentVolume | None) -> PersistentVolumeClaim | None:
    """Return the PVC that an unfinished exchange replaces."""
    text = pv.annotations.get(EXCHANGE) if pv else None
    return PersistentVolumeClaim(json.loads(text)) if text else None
