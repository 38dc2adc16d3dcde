"""Predicts for `oxide plan` which PVCs an update deletes, and what becomes of their volumes."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.kinds import Namespace
from oxide_components.clients.kubernetes.kube_object import KubeObject
from oxide_components.clients.kubernetes.volumes import PersistentVolume, PersistentVolumeClaim
from oxide_components.clients.kubernetes.workloads import StatefulSet
from oxide_components.cluster.state.preview import Preview, Step
from oxide_components.cluster.state.resource_types import (
    CLAIM_TYPE,
    NAMESPACE_TYPE,
    RELEASE_TYPE,
    STATEFUL_SET_TYPE,
)
from oxide_components.commands.output.streams import publishable
from oxide_components.errors import OxideError

from .other_changes import noun_of

_RETAINED: Final = "docs/storage.md#when-a-pvc-is-deleted"
_NOT_RETAINED: Final = "docs/storage.md#keeping-a-volume-when-its-pvc-is-deleted"


class _Storage:
    """The objects of a running cluster."""

    def __init__(self, api: KubernetesApi) -> None:
        self.claims = api.all(PersistentVolumeClaim)
        self.volumes = {pv.name: pv for pv in api.all(PersistentVolume)}
        self._namespaces = {namespace.name: namespace for namespace in api.all(Namespace)}
        self._stateful_sets = {entry.uid: entry for entry in api.all(StatefulSet)}
        self._scaled = {
            prefix: stateful_set
            for stateful_set in filter(_deletes_when_scaled, self._stateful_sets.values())
            for prefix in stateful_set.claim_prefixes
        }

    @property
    def uids(self) -> set[str]:
        objects = [*self.claims, *self._namespaces.values(), *self._stateful_sets.values()]
        return {entry.uid for entry in objects}

    def holders(self, claim: PersistentVolumeClaim) -> Iterator[str]:
        """Yield a key of each step that would delete the PVC, nearest first. See `_keys`."""
        yield claim.uid
        yield f"PVC {claim.qualified_name}"
        yield from self._owners(claim)
        if namespace := self._namespaces.get(claim.namespace):
            yield namespace.uid
            yield from self._owners(namespace)

    def scalers(self, claim: PersistentVolumeClaim) -> Iterator[str]:
        """Yield each Helm release that would delete the PVC by scaling down a StatefulSet."""
        if stateful_set := self._scaled.get(claim.qualified_name.rpartition("-")[0]):
            yield from _release_of(stateful_set, even_if_kept=True)

    def _owners(self, owned: KubeObject) -> Iterator[str]:
        for owner in owned.owners:
            yield owner.uid
            if stateful_set := self._stateful_sets.get(owner.uid):
                yield from self._owners(stateful_set)
        yield from _release_of(owned)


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
            pv = storage.volumes.get(claim.volume_name)
            holders = list(storage.holders(claim))
            if step := _first(steps, holders):
                lines.append(_loss_text(step, claim, pv))
                continue
            risk = _first(risks, [*holders, *storage.scalers(claim)])
            if risk and pv and not pv.is_retained:
                lines.append(_risk_text(risk, claim, pv))
    unseen = (step for key, step in steps.items() if key not in seen)
    lines += (_unchecked_text(step) for step in unseen if step.kind in (CLAIM_TYPE, NAMESPACE_TYPE))
    return [*map(publishable, lines)]


def _first(steps: Mapping[str, Step], keys: Iterable[str]) -> Step | None:
    return next((steps[key] for key in keys if key in steps), None)


def _is_upgrade(step: Step) -> bool:
    """Helm deletes the objects that an upgrade no longer renders. No preview shows them."""
    return step.kind == RELEASE_TYPE and step.op == "update"


def _is_certain(step: Step) -> bool:
    return not (step.unknown_with or _is_upgrade(step))


def _keys(step: Step) -> Iterator[str]:
    """Yield a key for each object that the step can delete: its UID, or else its name."""
    if step.kind == STATEFUL_SET_TYPE and step.op == "update":
        yield from _scaled_away(step)
    elif _is_upgrade(step):
        yield _name(step)
    # Deleting a patch only gives up some fields of its object.
    elif step.deletes_object and re.fullmatch("kubernetes:.*(?<!Patch)", step.kind):
        yield _name(step) if step.kind == RELEASE_TYPE else KubeObject(step.recorded).uid


def _scaled_away(step: Step) -> Iterator[str]:
    """Yield the PVCs that a StatefulSet deletes together with its last replicas."""
    before, after = StatefulSet(step.recorded), StatefulSet(step.wanted)
    if not (_deletes_when_scaled(after) and after.sets_replicas):
        return
    first = before.first_ordinal
    for prefix in before.claim_prefixes:
        for ordinal in range(first + after.desired, first + before.desired):
            yield f"PVC {prefix}-{ordinal}"


def _deletes_when_scaled(stateful_set: StatefulSet) -> bool:
    return stateful_set.claim_retention_when_scaled == "Delete"


def _answering(apis: Iterable[KubernetesApi]) -> Iterator[_Storage]:
    for api in apis:
        try:
            yield _Storage(api)
        except OxideError:
            continue


def _name(step: Step) -> str:
    if step.kind == RELEASE_TYPE:
        return f"{step.recorded.get('namespace') or 'default'}/{step.recorded.get('name')}"
    return KubeObject(step.recorded).qualified_name


def _release_of(owned: KubeObject, *, even_if_kept: bool = False) -> Iterator[str]:
    """Yield the Helm release whose deletion deletes the object, if there is one."""
    is_kept = owned.annotations.get("helm.sh/resource-policy") == "keep"
    if owned.release_name and (even_if_kept or not is_kept):
        yield f"{owned.release_namespace}/{owned.release_name}"


def _verb(step: Step) -> str:
    if step.op == "update":
        return "scaled down"
    return "replaced" if step.is_replacement else "deleted"


def _loss_text(step: Step, claim: PersistentVolumeClaim, pv: PersistentVolume | None) -> str:
    loss = _verb(step)
    if step.kind != CLAIM_TYPE:
        loss = f"deleted, because {noun_of(step.kind)} {_name(step)} is {_verb(step)}"
    return f"PVC {claim.qualified_name} is {loss}. {_fate(pv)}"


def _risk_text(step: Step, claim: PersistentVolumeClaim, pv: PersistentVolume) -> str:
    if step.unknown_with:
        cause = f"{step.unknown_with} needs a value that only the update provides"
        risk = f"What happens to PVC {claim.qualified_name} is unknown, because {cause}"
    else:
        cause = f"Helm release {_name(step)} is upgraded, and no preview shows its objects"
        risk = f"PVC {claim.qualified_name} is possibly deleted, because {cause}"
    volume = f"Its volume (PV {pv.name})"
    return f"{risk}. {volume} has the reclaim policy `Delete` ({_NOT_RETAINED})"


def _fate(pv: PersistentVolume | None) -> str:
    if pv is None:
        return "It has no volume"
    volume = f"Its volume (PV {pv.name})"
    if pv.is_retained:
        return f"{volume} keeps its data, but a new PVC does not get it by itself ({_RETAINED})"
    return f"{volume} is deleted with all its data ({_NOT_RETAINED})"


def _unchecked_text(step: Step) -> str:
    loss = f"PVC {_name(step)} is {_verb(step)}"
    if step.kind == NAMESPACE_TYPE:
        loss = f"Namespace {_name(step)} is {_verb(step)}, which deletes any PVC in it"
    return (
        f"{loss}. Oxide could not look it up in a cluster. A volume with the reclaim policy "
        f"`Delete` is deleted with its PVC ({_NOT_RETAINED})"
    )
