"""What has become of a Hetzner volume, and when it counts as lost."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.volumes import PersistentVolume, PersistentVolumeClaim
from oxide_components.cluster.bootstrap.restore_label import restore_time
from oxide_components.cluster.hetzner.deletion_refusals import is_protected
from oxide_components.errors import utc_time

from .comparison import Comparison
from .labels import (
    OwnerLabels,
    claim_uid,
    is_of_driver,
    labelled_claim,
    labelled_pv,
)


class VolumeState(StrEnum):
    """A volume has the first state that applies. Only the last two are certainly unused."""

    FOREIGN = "foreign"
    """Nothing shows that the cluster's driver has created it."""
    UNKNOWN = "unknown"
    """Kubernetes was not asked."""
    BOUND = "bound"
    AVAILABLE = "available"
    """Its PV waits for any PVC."""
    RESERVED = "reserved"
    """Its PV waits for one PVC."""
    CREATING = "creating"
    """Its PVC waits for the driver to create the PV."""
    DECLARED = "declared"
    """The program declares it or its PV, or mounts it in Talos."""
    LOST = "lost"
    """See `ClusterVolume.is_lost` and `waits_since_restore`."""
    ATTACHED = "attached"
    PROTECTED = "protected"
    RELEASED = "released"
    """Its PV has outlived the PVC."""
    WITHOUT_PV = "without PV"


@dataclass(frozen=True)
class ClusterVolume:
    """Any volume of the project, as one cluster sees it. Most properties need Kubernetes."""

    comparison: Comparison
    volume: BoundVolume

    @property
    def id(self) -> str:
        return str(self.volume.id)

    @cached_property
    def state(self) -> VolumeState:
        if not self.is_own:
            return VolumeState.DECLARED if self.is_declared else VolumeState.FOREIGN
        if self.comparison.listing is None:
            return VolumeState.UNKNOWN
        if self.binding not in (VolumeState.RELEASED, VolumeState.WITHOUT_PV):
            return self.binding
        if self.is_declared:
            return VolumeState.DECLARED
        if self.is_lost or self.waits_since_restore:
            return VolumeState.LOST
        if self.volume.server:
            return VolumeState.ATTACHED
        return VolumeState.PROTECTED if is_protected(self.volume) else self.binding

    @property
    def is_lost(self) -> bool:
        """
        Whether its PVC, if it were created now, would get an empty volume instead of this one.

        After a restore, a doubt counts as a loss.
        """
        is_after_restore = self.comparison.is_after_restore
        if not self.is_for_claim or self.is_replaced:
            return False
        if self.has_other_use and not is_after_restore:
            return False
        match self.binding:
            case VolumeState.WITHOUT_PV:
                return self.is_needed
            case VolumeState.RELEASED:
                return self.may_be_wanted_again
            case VolumeState.RESERVED:
                return not self.is_reserved
            case VolumeState.CREATING:
                return is_after_restore
        return False

    @property
    def waits_since_restore(self) -> bool:
        """Whether it is older than the last restore, and its PVC has had no volume since."""
        restored_at = restore_time([self.comparison.last_restore or 0])
        if restored_at is None or self.volume.created > restored_at or not self.is_for_claim:
            return False
        is_unbound = self.pv is None or (self.pv.claim_name and not self.pv.claim_uid)
        return bool(is_unbound) and not self.is_replaced

    @property
    def is_needed(self) -> bool:
        """Whether anything shows that it was not kept without a PVC on purpose."""
        was_in_use = bool(self.recorded_claim or self.pv) or self.is_on_a_node
        return was_in_use or self.comparison.is_after_restore or self.is_named

    @property
    def may_be_wanted_again(self) -> bool:
        """A released PV was kept on purpose, but may have been bound again after the snapshot."""
        comparison = self.comparison
        declared = (
            pv.claim_name for pv in self.pvs if pv.claim_name in comparison.state.claim_names
        )
        lacks_claim = not all(map(comparison.lookup.claim, declared))
        # A released volume is detached, unless a pod has used it since.
        return self.is_named or (comparison.is_after_restore and (lacks_claim or self.is_on_a_node))

    @property
    def is_replaced(self) -> bool:
        """Whether its PVC has another volume. If the label names another PVC, that must too."""
        names = filter(None, (self.claim, labelled_claim(self.volume)))
        claims = map(self.comparison.lookup.claim, names)
        return all(claim and claim.volume_name not in ("", self.pv_name) for claim in claims)

    @cached_property
    def binding(self) -> VolumeState:
        """Its state according to Kubernetes alone."""
        claim = self.live_claim
        binding = _binding_of(self.pv) if self.pv else VolumeState.WITHOUT_PV
        is_awaited = claim and claim.uid == claim_uid(self.volume) and not claim.volume_name
        return VolumeState.CREATING if is_awaited and binding != VolumeState.BOUND else binding

    @property
    def is_own(self) -> bool:
        """Without labels that name a cluster, only its use or the user's word shows that."""
        comparison = self.comparison
        if owner := OwnerLabels.of(self.volume):
            return owner in comparison.owners or owner in comparison.assumptions.former_owners
        return is_of_driver(self.volume) and (self.is_on_a_node or self.is_named or bool(self.pvs))

    @property
    def is_for_claim(self) -> bool:
        """Whether it was created for one of the cluster's PVCs, and not given up."""
        return is_of_driver(self.volume) and self.is_own

    @property
    def is_named(self) -> bool:
        """Whether the user wants its PVC to get it."""
        return self.id in self.comparison.assumptions.wanted_volumes

    @property
    def is_on_a_node(self) -> bool:
        server = self.volume.server
        return server is not None and server.id in self.comparison.hetzner.own_servers

    @property
    def is_used_elsewhere(self) -> bool:
        """Whether a running server outside the cluster has it."""
        hetzner = self.comparison.hetzner
        server = hetzner.server_of(self.volume)
        return bool(server and server.status != "off" and not hetzner.node_of(self.volume))

    @property
    def is_data_disk(self) -> bool:
        """Whether Talos may mount it, which Kubernetes would not report."""
        state = self.comparison.state
        config = state.machine_configs.get(self.comparison.hetzner.node_of(self.volume) or "", "")
        return self.id in state.attached_volume_ids or f"Volume_{self.id}" in config

    @property
    def is_declared(self) -> bool:
        state = self.comparison.state
        return self.id in state.volume_ids or self.id in state.pvs or self.is_data_disk

    @property
    def has_other_use(self) -> bool:
        return self.is_declared or self.is_used_elsewhere

    @cached_property
    def pvs(self) -> Sequence[PersistentVolume]:
        """The PV that is most in use comes first. Empty if Kubernetes was not asked."""
        if self.comparison.listing is None:
            return ()
        pvs = self.comparison.lookup.pvs_of(self.volume)
        return sorted(pvs, key=lambda pv: [*VolumeState].index(_binding_of(pv)))

    @property
    def pv(self) -> PersistentVolume | None:
        return self.pvs[0] if self.pvs else None

    @property
    def pv_name(self) -> str:
        return self.pv.name if self.pv else labelled_pv(self.volume)

    @cached_property
    def claim(self) -> str | None:
        """The `namespace/name` of the PVC whose data it has. None if that name is unknown."""
        of_pv = (self.pv.claim_name or None) if self.pv else None
        if not is_of_driver(self.volume):
            return of_pv
        if self.comparison.listing is None:
            return labelled_claim(self.volume)
        # Release 0.12.0 reserved volumes for shortened names.
        if of_pv in (None, labelled_claim(self.volume)):
            return self.comparison.origins.claim_name(self.volume) or of_pv
        return of_pv

    @property
    def live_claim(self) -> PersistentVolumeClaim | None:
        """The PVC that has this name now."""
        return self.comparison.lookup.claim(self.claim or "")

    @property
    def recorded_claim(self) -> PersistentVolumeClaim | None:
        """The original PVC, if the state has it."""
        return self.comparison.state.claims.get(claim_uid(self.volume))

    @property
    def other_pv(self) -> str | None:
        """The PV that the PVC has instead."""
        name = self.live_claim.volume_name if self.live_claim else ""
        return None if name in ("", self.pv_name) else name

    @property
    def is_reserved(self) -> bool:
        """Whether it has a PV that waits for the PVC."""
        return self.pv is not None and not self.pv.claim_uid and self.pv.claim_name == self.claim

    @property
    def description(self) -> str:
        """Say what has become of the PVC of a volume that is not bound."""
        state = "is not bound" if self.live_claim else "does not exist"
        if self.other_pv:
            state = f"uses the PV {self.other_pv}"
            pv = self.comparison.lookup.pv(self.other_pv)
            if current := self.comparison.hetzner.volumes.get(pv.volume_handle if pv else ""):
                state = f"uses volume {current.id} from {utc_time(current.created)}"
        claim = self.claim or labelled_claim(self.volume)
        return (
            f"was created for PVC {claim} on {utc_time(self.volume.created)}, but that PVC {state}"
        )

    @property
    def command(self) -> str:
        """The command that gives it to its PVC."""
        return f"{self.comparison.command} {self.id}"


def cluster_volumes(comparison: Comparison) -> list[ClusterVolume]:
    """Return all but the foreign ones."""
    volumes = (ClusterVolume(comparison, volume) for volume in comparison.hetzner.volumes.values())
    return [volume for volume in volumes if volume.is_own]


def cluster_volume(comparison: Comparison, volume_id: str) -> ClusterVolume | None:
    """Return None if the project has no such volume."""
    volume = comparison.hetzner.volumes.get(volume_id)
    return ClusterVolume(comparison, volume) if volume else None


def unattributed_volumes(comparison: Comparison) -> list[str]:
    """Return the IDs of the detached volumes without a PV whose labels identify no cluster."""
    return [
        volume_id
        for volume_id, volume in comparison.hetzner.volumes.items()
        if is_of_driver(volume) and not (OwnerLabels.of(volume) or volume.server)
        if volume_id not in comparison.state.volume_ids
        if not ClusterVolume(comparison, volume).is_own
    ]


def _binding_of(pv: PersistentVolume) -> VolumeState:
    if not pv.claim_name:
        return VolumeState.AVAILABLE
    match pv.phase:
        # Failed means that the driver could not delete the volume.
        case "Released" | "Failed" if pv.claim_uid:
            return VolumeState.RELEASED
        # The phase lags behind a new reservation.
        case "Pending" | "Available" | "Released":
            return VolumeState.RESERVED
    return VolumeState.BOUND
