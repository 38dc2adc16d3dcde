"""Finds the PVC for which Hetzner's driver has created a volume, from the volume's labels."""

import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import Final

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.volumes import PersistentVolumeClaim
from oxide_components.clients.kubernetes.workloads import StatefulSet
from oxide_components.common.grouping import grouped

from .inventory import KubernetesInventory, StateInventory
from .labels import as_labelled, claim_uid, labelled_claim, may_be_shortened

_ORDINAL: Final = re.compile(r"-\d+$")

_TAIL_LENGTH: Final = 40
"""Even a shortened label has so many characters before its ordinal."""

type _Template = tuple[str, PersistentVolumeClaim]
"""A claim template of a StatefulSet, with the name of its PVCs before the ordinal."""


class Origins:
    """The PVCs and StatefulSets that the cluster has or had, indexed on first use."""

    def __init__(self, state: StateInventory, kubernetes: KubernetesInventory) -> None:
        self._state = state
        self._kubernetes = kubernetes

    def claim_name(self, volume: BoundVolume) -> str | None:
        """Return the PVC's `namespace/name`, or None if the label may have only the end of it."""
        original = self._original_claim(volume)
        if original and original.name:
            return f"{volume.labels['pvc-namespace']}/{original.name}"
        label = labelled_claim(volume)
        if not may_be_shortened(volume):
            return label
        start, _, ordinal = label.rpartition("-")
        replicas = (f"{stem}-{ordinal}" for stem, _ in self._templates.get(_tail(start), ()))
        names = {name for name in replicas if as_labelled(name) == label}
        names.update(self._names_by_label.get(label, ()))
        return names.pop() if len(names) == 1 else None

    def model(
        self, volume: BoundVolume, claim: str, live: PersistentVolumeClaim | None
    ) -> PersistentVolumeClaim | None:
        """Return the best evidence of the PVC's StorageClass and modes, which Hetzner lacks."""
        first = None
        for evidence in filter(None, self._evidence(volume, claim, live)):
            if evidence.storage_class:
                return evidence
            first = first or evidence
        return first

    def _evidence(
        self, volume: BoundVolume, claim: str, live: PersistentVolumeClaim | None
    ) -> Iterator[PersistentVolumeClaim | None]:
        yield self._original_claim(volume)
        # A PVC from before the volume may have had another StorageClass.
        if live and live.created_at >= volume.created:
            yield live
        if (stem := _stem(claim)) != claim:
            templates = self._templates.get(_tail(stem), ())
            yield from (template for name, template in templates if name == stem)
            siblings = self._numbered_claims.get(stem, ())
            yield from (sibling for sibling in siblings if sibling.qualified_name != claim)

    def _original_claim(self, volume: BoundVolume) -> PersistentVolumeClaim | None:
        uid = claim_uid(volume)
        excerpt = self._state.at_restore.get(uid)
        return self._state.claims.get(uid) or (PersistentVolumeClaim(excerpt) if excerpt else None)

    @cached_property
    def _names_by_label(self) -> Mapping[str, Sequence[str]]:
        return grouped({*self._kubernetes.claims, *self._state.claim_names}, as_labelled)

    @cached_property
    def _numbered_claims(self) -> Mapping[str, Sequence[PersistentVolumeClaim]]:
        """The PVCs that end in an ordinal, as in a StatefulSet, by their name before it."""
        claims = self._kubernetes.claims.values()
        numbered = (claim for claim in claims if _ORDINAL.search(claim.name))
        return grouped(numbered, lambda claim: _stem(claim.qualified_name))

    @cached_property
    def _templates(self) -> Mapping[str, Sequence[_Template]]:
        """By the `_tail` of their name."""
        existing = (*self._state.stateful_sets, *self._kubernetes.stateful_sets)
        templates = (
            *zip(stateful_set.claim_prefixes, stateful_set.claim_templates, strict=True)
            for stateful_set in (*existing, *map(StatefulSet, self._state.at_restore.values()))
        )
        return grouped(templates, lambda template: _tail(template[0]))


def _stem(claim: str) -> str:
    return _ORDINAL.sub("", claim)


def _tail(stem: str) -> str:
    namespace, _, name = stem.partition("/")
    return f"{namespace}/{name[-_TAIL_LENGTH:]}"
