"""Decides whether a new object would get an empty volume instead of one that waits for it."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

import pulumi

from oxide_components.cluster.storage.labels import GENERATED_SUFFIX
from oxide_components.cluster.storage.waiting_volumes import WaitingVolume
from oxide_components.common.formats.paths import list_at, value_at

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


def claim_pattern(args: pulumi.ResourceHookArgs) -> re.Pattern[str] | None:
    """Match the `namespace/name` of the PVCs that this resource had. Group 1 is its old name."""
    inputs = args.new_inputs
    name = re.escape(str(value_at(inputs, "metadata.name")))
    if _is_generated(args):
        name = re.escape(args.name) + GENERATED_SUFFIX
    namespace = re.escape(str(value_at(inputs, "metadata.namespace") or "default"))
    match args.type:
        case "kubernetes:core/v1:PersistentVolumeClaim":
            return re.compile(f"{namespace}/({name})")
        case "kubernetes:apps/v1:StatefulSet":
            templates = list_at(inputs, "spec.volumeClaimTemplates")
            stems = [re.escape(str(value_at(entry, "metadata.name"))) for entry in templates]
            return re.compile(rf"{namespace}/(?:{'|'.join(stems)})-({name})-\d+") if stems else None
        case "kubernetes:core/v1:Namespace" if _is_generated(args):
            return re.compile(f"({name})/.+")
    return None


def claim_refusal(
    args: pulumi.ResourceHookArgs, pattern: re.Pattern[str], volumes: Sequence[WaitingVolume]
) -> Refusal | None:
    matches = {volume: match for volume in volumes if (match := pattern.fullmatch(volume.claim))}
    if matches and _is_generated(args):
        names = " or ".join(sorted({f"`{match[1]}`" for match in matches.values()}))
        text = _OTHER_NAME.format(volumes=_described(matches), resource=args.name, names=names)
        return Refusal(f"{text}. {_START_EMPTY}", stops_preview=True)
    reserved = {volume.claim for volume in volumes if volume.is_reserved}
    if unreserved := [volume for volume in matches if volume.claim not in reserved]:
        ids = {volume.claim: str(volume.id) for volume in unreserved}
        # Only the user can choose between several volumes of one PVC.
        chosen = " ".join(ids.values()) if len(ids) == len(unreserved) else "ID"
        text = _UNRESERVED.format(volumes=_described(unreserved), resource=args.name, ids=chosen)
        # The update has to start, because it creates the StorageClass that the PV needs.
        return Refusal(f"{text}. {_START_EMPTY}", stops_preview=False)
    return None


def _described(volumes: Iterable[WaitingVolume]) -> str:
    return ", ".join(f"volume {volume.id} of PVC {volume.claim}" for volume in volumes)


def _is_generated(args: pulumi.ResourceHookArgs) -> bool:
    annotations = value_at(args.new_inputs, "metadata.annotations")
    return isinstance(annotations, dict) and "pulumi.com/autonamed" in annotations
