"""Refuses a new object that would get an empty volume instead of one from before a restore."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from oxide_components.cluster.storage.new_objects import NewObject
from oxide_components.cluster.storage.waiting_volumes import WaitingVolume

_OTHER_NAME: Final = (
    "Pulumi would generate a new name for {resource}, which would then get an empty volume instead "
    "of the data from before the restore: {volumes}. Set its `metadata.name` to {names} in your "
    "program, and run `pulumi up --refresh`"
)
_UNRESERVED: Final = (
    "{resource} would get an empty volume, because no PV reserves the data from before the restore: "
    "{volumes}. The update creates missing StorageClasses, and stops here. After that, run "
    "`oxide reconnect {ids}`, and then `pulumi up --refresh`"
)
_START_EMPTY: Final = (
    "To start empty instead, run `hcloud volume remove-label ID pvc-name` with the ID of the old "
    "volume, which keeps that volume (docs/restore.md#a-volume-has-lost-its-pvc)"
)


@dataclass(frozen=True)
class Refusal:
    text: str
    stops_preview: bool


def claim_refusal(new: NewObject, volumes: Sequence[WaitingVolume]) -> Refusal | None:
    if (pattern := new.claim_pattern) is None:
        return None
    matches = {volume: match for volume in volumes if (match := pattern.fullmatch(volume.claim))}
    if matches and new.is_generated:
        names = " or ".join(sorted({f"`{match[1]}`" for match in matches.values()}))
        text = _OTHER_NAME.format(volumes=_described(matches), resource=new.name, names=names)
        return Refusal(f"{text}. {_START_EMPTY}", stops_preview=True)
    reserved = {volume.claim for volume in volumes if volume.is_reserved}
    if unreserved := [volume for volume in matches if volume.claim not in reserved]:
        ids = {volume.claim: str(volume.id) for volume in unreserved}
        # Only the user can choose between several volumes of one PVC.
        chosen = " ".join(ids.values()) if len(ids) == len(unreserved) else "ID"
        text = _UNRESERVED.format(volumes=_described(unreserved), resource=new.name, ids=chosen)
        # The update has to start, because it creates the StorageClass that the PV needs.
        return Refusal(f"{text}. {_START_EMPTY}", stops_preview=False)
    return None


def _described(volumes: Iterable[WaitingVolume]) -> str:
    return ", ".join(f"volume {volume.id} of PVC {volume.claim}" for volume in volumes)
