"""Decides which volumes only cost money and may be deleted, and deletes one with its PV."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Self

from hcloud.volumes import Volume

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.kubernetes.volumes import PersistentVolume
from oxide_components.cluster.hetzner.verify_objects import is_test_volume
from oxide_components.errors import OxideError

from .bindings import saved_claim
from .comparison import Comparison
from .volumes import ClusterVolume, VolumeState, cluster_volume, cluster_volumes

PAGE: Final = "docs/storage.md#deleting-the-volume"

_KEPT: Final = "kept"
_UNRESTORED: Final = "unrestored"

_UNUSED_STATES: Final = (VolumeState.RELEASED, VolumeState.WITHOUT_PV)

_BOUND: Final = "is bound to {claim}. Delete that PVC first"
_REASONS_TO_KEEP: Final[Mapping[str, str]] = {
    VolumeState.FOREIGN: (
        "is not known to belong to this cluster. `hcloud volume describe {id}` shows its labels"
    ),
    VolumeState.UNKNOWN: "may be in use, because Kubernetes was not asked",
    VolumeState.BOUND: _BOUND,
    VolumeState.CREATING: _BOUND,
    VolumeState.AVAILABLE: "is offered to any PVC. To end that, run `kubectl delete pv {pv}`",
    VolumeState.RESERVED: "is reserved for {claim}. To end that, run `kubectl delete pv {pv}`",
    VolumeState.DECLARED: "is declared by your program, or is a node's data disk. Remove it there",
    VolumeState.LOST: (
        "may be needed by {claim}. To give it back, run `{reconnect}`. Otherwise remove the PVC "
        "from your program, and run `pulumi up`"
    ),
    _UNRESTORED: (
        "may have the only data of {claim}, which has had no volume since the restore. To give it "
        "back, run `{reconnect}`. To give it up, run `hcloud volume remove-label {id} pvc-name`"
    ),
    VolumeState.ATTACHED: (
        "is attached to {server}. If it is not mounted there, run `hcloud volume detach {id}`"
    ),
    VolumeState.PROTECTED: (
        "is protected. To allow its deletion, run `hcloud volume disable-protection {id} delete`"
    ),
    _KEPT: (
        "is kept on purpose, because it lacks the label pvc-name. If you no longer need it, run "
        "`hcloud volume delete {id}`"
    ),
}


def unused_volumes(comparison: Comparison) -> list[ClusterVolume]:
    return list(filter(is_unused, cluster_volumes(comparison)))


def is_unused(entry: ClusterVolume) -> bool:
    """With the reclaim policy `Delete`, the driver is about to delete it."""
    return shown_state(entry) in _UNUSED_STATES and all(pv.is_retained for pv in entry.pvs)


def shown_state(entry: ClusterVolume) -> str:
    """Return its state, or what else keeps a volume that looks unused."""
    if entry.state not in _UNUSED_STATES:
        return entry.state
    if _claimant(entry):
        return VolumeState.RESERVED
    return entry.state if entry.is_for_claim or is_test_volume(entry.volume) else _KEPT


def reason_to_keep(entry: ClusterVolume) -> str | None:
    """Return why the volume may not be deleted, and what would change that."""
    state = shown_state(entry)
    if state in _UNUSED_STATES:
        return None
    if state == VolumeState.RESERVED and saved_claim(entry.pv):
        return f"is being given to its PVC. To finish that, run `{entry.comparison.command}`"
    if state == VolumeState.RESERVED and (claimant := _claimant(entry)):
        return f"is reserved for PVC {claimant}, which names its PV. Delete that PVC first"
    if state == VolumeState.LOST and entry.volume.server:
        state = VolumeState.ATTACHED
    elif state == VolumeState.LOST and entry.waits_since_restore:
        state = _UNRESTORED
    server = entry.comparison.hetzner.server_of(entry.volume)
    return _REASONS_TO_KEEP[state].format(
        id=entry.id,
        pv=entry.pv_name,
        claim=f"PVC {entry.claim}" if entry.claim else "its PVC",
        server=server.name if server else "a server",
        reconnect=entry.command,
    )


def _claimant(entry: ClusterVolume) -> str | None:
    """Name a PVC that asks for the volume's PV, even if that PV is released or deleted."""
    claims = entry.comparison.kubernetes.claims_by_pv.get(entry.pv_name, ())
    return claims[0].qualified_name if claims else None


@dataclass(frozen=True)
class VolumeDeletion:
    """What the deletion of one ID removes: its volume, its PVs, or both."""

    id: str
    entry: ClusterVolume | None
    """None if Hetzner has no such volume, as after an interrupted deletion."""
    pvs: Sequence[PersistentVolume]

    @classmethod
    def of(cls, comparison: Comparison, volume_id: str) -> Self:
        if entry := cluster_volume(comparison, volume_id):
            return cls(volume_id, entry, entry.pvs)
        pvs = comparison.kubernetes.driver_pvs
        return cls(volume_id, None, [pv for pv in pvs if pv.volume_handle == volume_id])

    @property
    def exists(self) -> bool:
        return bool(self.entry or self.pvs)

    @property
    def refusal(self) -> str | None:
        if self.entry:
            reason = reason_to_keep(self.entry)
            return reason and f"volume {self.id} {reason}"
        for pv in self.pvs:
            if pv.phase not in ("Released", "Failed") or not pv.claim_uid:
                problem = f"does not exist, but its PV {pv.name} is not released"
                return f"volume {self.id} {problem}. `oxide diagnose` shows what to do"
        return None

    def refusal_since(self, shown: VolumeDeletion) -> str | None:
        """A PVC may also have used the volume and released it again, with new data."""
        is_same = self._releases <= shown._releases and bool(shown.entry or not self.entry)
        change = f"volume {self.id} has been used since it was shown. Run the command again"
        return self.refusal or (None if is_same else change)

    def carry_out(self, comparison: Comparison) -> None:
        """
        Look at this volume once more, and delete it. `comparison` must be current.

        The PVs go last. They keep the volume's StorageClass if Hetzner refuses, and show a later
        run what is left.
        """
        if self.entry:
            current = VolumeDeletion.of(comparison.looked_again(self.id), self.id)
            if refusal := current.refusal_since(self):
                raise OxideError(refusal)
            client = hetzner_api.single_try_client(comparison.hetzner.account)
            with hetzner_api.explained(f"volume {self.id}"), hetzner_api.unless_gone():
                client.volumes.delete(Volume(id=int(self.id)))
        for pv in self.pvs:
            comparison.kubernetes.api.call("DELETE", pv.path)

    @property
    def _releases(self) -> set[tuple[str, str]]:
        return {(pv.name, pv.claim_uid) for pv in self.pvs}
