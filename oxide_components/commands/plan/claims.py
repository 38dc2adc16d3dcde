"""Predicts for `oxide plan` which PVCs an update deletes, and what becomes of their volumes."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.cluster.state.preview import Preview, Step
from oxide_components.commands.output.streams import publishable
from oxide_components.common.formats.paths import list_at, value_at
from oxide_components.errors import OxideError

from .other_changes import noun_of

type Manifest = Mapping[str, Any]

_CLAIM: Final = "kubernetes:core/v1:PersistentVolumeClaim"
_NAMESPACE: Final = "kubernetes:core/v1:Namespace"
_STATEFUL_SET: Final = "kubernetes:apps/v1:StatefulSet"
_RELEASE: Final = "kubernetes:helm.sh/v3:Release"

_RETAINED: Final = "docs/storage.md#when-a-pvc-is-deleted"
_NOT_RETAINED: Final = "docs/storage.md#keeping-a-volume-when-its-pvc-is-deleted"


@dataclass(frozen=True)
class _Storage:
    """The objects of a running cluster."""

    claims: Sequence[Manifest]
    volumes: Mapping[str, Manifest]
    namespaces: Mapping[str, Manifest]
    stateful_sets: Mapping[str, Manifest]
    """By UID."""

    @property
    def uids(self) -> set[str]:
        return {*map(_uid, [*self.claims, *self.namespaces.values()]), *self.stateful_sets}

    def holders(self, claim: Manifest) -> Iterator[str]:
        """Yield a key of each step that would delete the PVC, nearest first. See `_keys`."""
        yield _uid(claim)
        yield f"PVC {qualified_name(claim)}"
        yield from self._owners(claim)
        if namespace := self.namespaces.get(claim["metadata"]["namespace"]):
            yield _uid(namespace)
            yield from self._owners(namespace)

    def scalers(self, claim: Manifest) -> Iterator[str]:
        """Yield each Helm release that would delete the PVC by scaling down a StatefulSet."""
        prefix = qualified_name(claim).rpartition("-")[0]
        for stateful_set in self.stateful_sets.values():
            if _deletes_when_scaled(stateful_set) and prefix in _claim_prefixes(stateful_set):
                yield from _release_of(stateful_set, even_if_kept=True)

    def _owners(self, manifest: Manifest) -> Iterator[str]:
        for owner in list_at(manifest, "metadata.ownerReferences"):
            yield owner["uid"]
            yield from self._owners(self.stateful_sets.get(owner["uid"], {}))
        yield from _release_of(manifest)


def claim_losses(preview: Preview, apis: Iterable[KubernetesApi]) -> list[str]:
    """
    Return a line for each PVC that the update deletes, and for each whose data it may delete.

    Ask no cluster if it can delete none.
    """
    keyed = [(key, step) for step in preview.steps.values() for key in _keys(step)]
    if not keyed:
        return []
    steps = {key: step for key, step in keyed if _is_certain(step)}
    risks = {key: step for key, step in keyed if not _is_certain(step)}
    lines: list[str] = []
    seen: set[str] = set()
    for storage in _answering(apis):
        seen |= storage.uids
        for claim in storage.claims:
            pv = storage.volumes.get(value_at(claim, "spec.volumeName"))
            holders = list(storage.holders(claim))
            if step := _first(steps, holders):
                lines.append(_loss_text(step, claim, pv))
                continue
            risk = _first(risks, [*holders, *storage.scalers(claim)])
            if risk and pv and not _is_retained(pv):
                lines.append(_risk_text(risk, claim, pv))
    unseen = (step for key, step in steps.items() if key not in seen)
    lines += (_unchecked_text(step) for step in unseen if step.kind in (_CLAIM, _NAMESPACE))
    return [*map(publishable, lines)]


def _first(steps: Mapping[str, Step], keys: Iterable[str]) -> Step | None:
    return next((steps[key] for key in keys if key in steps), None)


def _is_upgrade(step: Step) -> bool:
    """Helm deletes the objects that an upgrade no longer renders. No preview shows them."""
    return step.kind == _RELEASE and step.op == "update"


def _is_certain(step: Step) -> bool:
    return not (step.unknown_with or _is_upgrade(step))


def _keys(step: Step) -> Iterator[str]:
    """Yield a key for each object that the step can delete: its UID, or else its name."""
    if step.kind == _STATEFUL_SET and step.op == "update":
        yield from _scaled_away(step)
    elif _is_upgrade(step):
        yield _name(step)
    # Deleting a patch only gives up some fields of its object.
    elif step.deletes_object and re.fullmatch("kubernetes:.*(?<!Patch)", step.kind):
        yield _name(step) if step.kind == _RELEASE else _uid(step.recorded)


def _scaled_away(step: Step) -> Iterator[str]:
    """Yield the PVCs that a StatefulSet deletes together with its last replicas."""
    before, after = (value_at(values, "spec.replicas") for values in (step.recorded, step.wanted))
    if not (
        _deletes_when_scaled(step.wanted) and isinstance(before, int) and isinstance(after, int)
    ):
        return
    first = value_at(step.recorded, "spec.ordinals.start") or 0
    for prefix in _claim_prefixes(step.recorded):
        for ordinal in range(first + after, first + before):
            yield f"PVC {prefix}-{ordinal}"


def _deletes_when_scaled(stateful_set: Manifest) -> bool:
    policy = value_at(stateful_set, "spec.persistentVolumeClaimRetentionPolicy.whenScaled")
    return bool(policy == "Delete")


def _claim_prefixes(stateful_set: Manifest) -> Iterator[str]:
    """Yield the qualified names of a replica's PVCs, without the ordinal."""
    namespace, name = (value_at(stateful_set, f"metadata.{key}") for key in ("namespace", "name"))
    for template in list_at(stateful_set, "spec.volumeClaimTemplates"):
        yield f"{namespace}/{template['metadata']['name']}-{name}"


def _answering(apis: Iterable[KubernetesApi]) -> Iterator[_Storage]:
    for api in apis:
        try:
            yield _storage_of(api)
        except OxideError:
            continue


def _storage_of(api: KubernetesApi) -> _Storage:
    return _Storage(
        claims=api.items("/api/v1/persistentvolumeclaims"),
        volumes={qualified_name(pv): pv for pv in api.items("/api/v1/persistentvolumes")},
        namespaces={qualified_name(entry): entry for entry in api.items("/api/v1/namespaces")},
        stateful_sets={_uid(entry): entry for entry in api.items("/apis/apps/v1/statefulsets")},
    )


def _uid(manifest: Manifest) -> str:
    return str(value_at(manifest, "metadata.uid"))


def _name(step: Step) -> str:
    if step.kind == _RELEASE:
        return f"{step.recorded.get('namespace') or 'default'}/{step.recorded.get('name')}"
    parts = (value_at(step.recorded, f"metadata.{key}") for key in ("namespace", "name"))
    return "/".join(filter(None, parts))


def _release_of(manifest: Manifest, *, even_if_kept: bool = False) -> Iterator[str]:
    """Yield the Helm release whose deletion deletes the object, if there is one."""
    annotations = value_at(manifest, "metadata.annotations") or {}
    name = annotations.get("meta.helm.sh/release-name")
    if name and (even_if_kept or annotations.get("helm.sh/resource-policy") != "keep"):
        yield f"{annotations.get('meta.helm.sh/release-namespace')}/{name}"


def _verb(step: Step) -> str:
    if step.op == "update":
        return "scaled down"
    return "replaced" if step.is_replacement else "deleted"


def _loss_text(step: Step, claim: Manifest, pv: Manifest | None) -> str:
    loss = _verb(step)
    if step.kind != _CLAIM:
        loss = f"deleted, because {noun_of(step.kind)} {_name(step)} is {_verb(step)}"
    return f"PVC {qualified_name(claim)} is {loss}. {_fate(pv)}"


def _risk_text(step: Step, claim: Manifest, pv: Manifest) -> str:
    if step.unknown_with:
        cause = f"{step.unknown_with} needs a value that only the update provides"
        risk = f"What happens to PVC {qualified_name(claim)} is unknown, because {cause}"
    else:
        cause = f"Helm release {_name(step)} is upgraded, and no preview shows its objects"
        risk = f"PVC {qualified_name(claim)} is possibly deleted, because {cause}"
    volume = f"Its volume (PV {qualified_name(pv)})"
    return f"{risk}. {volume} has the reclaim policy `Delete` ({_NOT_RETAINED})"


def _is_retained(pv: Manifest) -> bool:
    return bool(value_at(pv, "spec.persistentVolumeReclaimPolicy") == "Retain")


def _fate(pv: Manifest | None) -> str:
    if pv is None:
        return "It has no volume"
    volume = f"Its volume (PV {qualified_name(pv)})"
    if _is_retained(pv):
        return f"{volume} keeps its data, but a new PVC does not get it by itself ({_RETAINED})"
    return f"{volume} is deleted with all its data ({_NOT_RETAINED})"


def _unchecked_text(step: Step) -> str:
    loss = f"PVC {_name(step)} is {_verb(step)}"
    if step.kind == _NAMESPACE:
        loss = f"Namespace {_name(step)} is {_verb(step)}, which deletes any PVC in it"
    return (
        f"{loss}. Oxide could not look it up in a cluster. A volume with the reclaim policy "
        f"`Delete` is deleted with its PVC ({_NOT_RETAINED})"
    )
