"""Detects the volumes of Hetzner's driver that have lost their PVC."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.common.formats.paths import list_at, value_at
from oxide_components.common.formats.quantities import gibibytes

from .comparison import Comparison, claim_of
from .inventory import Manifest
from .lost_objects import is_of_cluster, is_of_driver, labelled_claim, names_cluster
from .origin import claim_name, claim_spec, claim_uid

PAGE: Final = "docs/restore.md#a-volume-has-lost-its-pvc"

EXCHANGE: Final = "oxide/replaced-pvc"
"""The annotation of a PV that holds a copy of its PVC while `oxide reconnect` recreates that."""


@dataclass(frozen=True)
class UnboundVolume:
    comparison: Comparison
    volume: BoundVolume
    pv: Manifest | None

    @property
    def id(self) -> str:
        return str(self.volume.id)

    @property
    def command(self) -> str:
        """The command that gives it to its PVC."""
        return f"{self.comparison.command} {self.id}"

    @cached_property
    def claim(self) -> str | None:
        """The `namespace/name` of the PVC whose data it has. None if that name is unknown."""
        reserved_for = claim_of(self.pv) if self.pv else None
        # Release 0.12.0 reserved volumes for shortened names.
        if reserved_for in (None, labelled_claim(self.volume)):
            return claim_name(self.comparison, self.volume) or reserved_for
        return reserved_for

    @property
    def live_claim(self) -> Manifest | None:
        """The PVC that has this name now."""
        return self.comparison.kubernetes.claims.get(self.claim or "")

    @property
    def recorded_claim(self) -> Manifest | None:
        """The original PVC, if the state has it."""
        return self.comparison.state.claims.get(claim_uid(self.volume))

    @property
    def pv_name(self) -> str:
        return qualified_name(self.pv) if self.pv else str(self.volume.labels["pv-name"])

    @property
    def other_pv(self) -> str | None:
        """The PV that the PVC has instead."""
        name: str | None = value_at(self.live_claim, "spec.volumeName")
        return None if name == self.pv_name else name

    @property
    def is_released(self) -> bool:
        return bool(value_at(self.pv, "spec.claimRef.uid"))

    @property
    def is_reserved(self) -> bool:
        """Whether it has a PV that waits for the PVC."""
        return self.pv is not None and not self.is_released and claim_of(self.pv) == self.claim

    @property
    def requested_size(self) -> int:
        """The GiB that the PVC requests now."""
        return gibibytes(value_at(self.live_claim, "spec.resources.requests.storage") or "0")

    @property
    def has_other_mode(self) -> bool:
        """Whether only one of its PV and the PVC is a raw block device."""
        modes = {value_at(entry, "spec.volumeMode") for entry in (self.pv, self.live_claim)}
        return len(modes - {None}) > 1

    @property
    def awaits_claim(self) -> bool:
        """Whether Kubernetes binds it to the PVC without further help."""
        if not self.is_reserved or self.other_pv or saved_claim(self.pv) or self.has_other_mode:
            return False
        capacity = gibibytes(value_at(self.pv, "spec.capacity.storage") or "0")
        wanted, offered = (
            list_at(entry, "spec.accessModes") for entry in (self.live_claim, self.pv)
        )
        return self.requested_size <= capacity and set(wanted) <= set(offered)

    @property
    def is_needed(self) -> bool:
        """Whether anything shows that it was not kept without a PVC on purpose."""
        comparison = self.comparison
        was_in_use = bool(self.recorded_claim or self.pv) or comparison.is_on_a_node(self.volume)
        return (
            was_in_use
            or comparison.is_after_restore
            or self.id in comparison.assumptions.wanted_volumes
        )

    @cached_property
    def spec(self) -> Manifest:
        """What is known of its StorageClass and modes."""
        if self.pv and self.pv["spec"].get("storageClassName"):
            return dict(self.pv["spec"])
        return claim_spec(self.comparison, self.volume, self.claim or "")

    @property
    def storage_class(self) -> str | None:
        existing = self.comparison.kubernetes.storage_classes
        classes = {*existing, *self.comparison.state.class_names}
        return self.spec.get("storageClassName") or (classes.pop() if len(classes) == 1 else None)

    @property
    def description(self) -> str:
        state = "is not bound" if self.live_claim else "does not exist"
        if self.other_pv:
            state = f"uses the PV {self.other_pv}"
            volume_id = self.comparison.kubernetes.volume_ids.get(self.other_pv, "")
            if current := self.comparison.hetzner.volumes.get(volume_id):
                state = f"uses volume {current.id} from {_creation_time(current)}"
        claim = self.claim or labelled_claim(self.volume)
        return f"was created for PVC {claim} on {_creation_time(self.volume)}, but that PVC {state}"

    def rivals(self) -> list[UnboundVolume]:
        """Return the other volumes that could have the PVC's data."""
        label = labelled_claim(self.volume)
        volumes = filter(is_of_driver, self.comparison.hetzner.volumes.values())
        others = [entry for entry in volumes if entry.id != self.volume.id]
        reserved = self.comparison.kubernetes.pvs
        namesakes = [
            unbound_volume(self.comparison, entry)
            for entry in others
            if labelled_claim(entry) == label
            or any(claim_of(pv) == self.claim for pv in reserved.get(str(entry.id), ()))
        ]
        return [entry for entry in namesakes if entry and entry.claim == self.claim]


def unbound_volume(comparison: Comparison, volume: BoundVolume) -> UnboundVolume | None:
    if not _is_own(comparison, volume):
        return None
    pvs = comparison.kubernetes.pvs.get(str(volume.id), [])
    phases = ["Pending", "Available"]
    if _may_be_wanted_again(comparison, volume):
        phases.append("Released")
    if not all(
        claim_of(pv) and (value_at(pv, "status.phase") or "Pending") in phases for pv in pvs
    ):
        return None
    unbound = UnboundVolume(comparison, volume, pvs[0] if pvs else None)
    is_its_claim = value_at(unbound.live_claim, "metadata.uid") == claim_uid(volume)
    is_being_created = is_its_claim and not value_at(unbound.live_claim, "spec.volumeName")
    return None if is_being_created else unbound


def unbound_volumes(comparison: Comparison) -> list[UnboundVolume]:
    volumes = comparison.hetzner.volumes.values()
    return [entry for volume in volumes if (entry := unbound_volume(comparison, volume))]


def is_retained(pv: Manifest) -> bool:
    """Return whether a PV has outlived its PVC, and stays until somebody deletes it."""
    is_released = value_at(pv, "status.phase") == "Released"
    return bool(is_released and pv["spec"]["persistentVolumeReclaimPolicy"] == "Retain")


def released_volumes(comparison: Comparison) -> Iterator[tuple[UnboundVolume, Manifest]]:
    """Yield the cluster's volumes whose only PV is retained, and that are not wanted again."""
    for volume_id, volume in comparison.hetzner.volumes.items():
        match comparison.kubernetes.pvs.get(volume_id):
            case [pv] if is_retained(pv) and _is_own(comparison, volume):
                if not _may_be_wanted_again(comparison, volume):
                    yield UnboundVolume(comparison, volume, pv), pv


def unattributed_volumes(comparison: Comparison) -> list[str]:
    """Return the detached volumes without a PV whose labels identify no cluster."""
    known = {
        *comparison.kubernetes.pvs,
        *comparison.state.volume_ids,
        *comparison.assumptions.wanted_volumes,
    }
    return [
        volume_id
        for volume_id, volume in comparison.hetzner.volumes.items()
        if is_of_driver(volume) and not names_cluster(volume)
        if volume.server is None and volume_id not in known
    ]


def saved_claim(pv: Manifest | None) -> Manifest | None:
    """Return the PVC that an unfinished exchange replaces."""
    text = (value_at(pv, "metadata.annotations") or {}).get(EXCHANGE)
    return dict(json.loads(text)) if text else None


def _may_be_wanted_again(comparison: Comparison, volume: BoundVolume) -> bool:
    """A released PV was kept on purpose, but may have been bound again after the snapshot."""
    if str(volume.id) in comparison.assumptions.wanted_volumes:
        return True
    kubernetes = comparison.kubernetes
    for pv in kubernetes.pvs.get(str(volume.id), ()) if comparison.is_after_restore else ():
        declared = map(qualified_name, comparison.state.claims.values())
        is_missing = claim_of(pv) not in kubernetes.claims and claim_of(pv) in declared
        is_attached = (
            comparison.is_on_a_node(volume) and not kubernetes.attachments[qualified_name(pv)]
        )
        if is_missing or is_attached:
            return True
    return False


def _is_own(comparison: Comparison, volume: BoundVolume) -> bool:
    """Return whether the cluster's driver has created the volume, and it has no other use now."""
    volume_id = str(volume.id)
    is_declared = volume_id in comparison.state.volume_ids or volume_id in comparison.state.pvs
    if is_declared or not is_of_driver(volume):
        return False
    if comparison.is_used_elsewhere(volume) or comparison.is_data_disk(volume):
        return False
    is_named = volume_id in comparison.assumptions.wanted_volumes
    if not names_cluster(volume) and (is_named or volume_id in comparison.kubernetes.pvs):
        return True
    networks = [comparison.network.network_id]
    return is_of_cluster(volume, comparison.cluster.name, networks, comparison.node_names)


def _creation_time(volume: BoundVolume) -> str:
    return f"{volume.created:%Y-%m-%d %H:%M} UTC"
