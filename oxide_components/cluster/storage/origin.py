"""Finds the PVC for which Hetzner's driver has created a volume, from the volume's labels."""

import re
from collections.abc import Iterator
from datetime import datetime
from typing import Final

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.common.formats.paths import list_at, value_at

from .comparison import Comparison
from .inventory import Manifest
from .lost_objects import SHORTEST_SHORTENED, labelled_claim

_LABEL_LENGTH: Final = 63
_ORDINAL: Final = re.compile(r"-\d+$")


def claim_uid(volume: BoundVolume) -> str:
    return str(volume.labels["pv-name"]).removeprefix("pvc-")


def claim_name(comparison: Comparison, volume: BoundVolume) -> str | None:
    """Return the PVC's `namespace/name`, or None if the label may have only the end of the name."""
    if name := value_at(_original_claim(comparison, volume), "metadata.name"):
        return f"{volume.labels['pvc-namespace']}/{name}"
    label = labelled_claim(volume)
    if len(volume.labels["pvc-name"]) < SHORTEST_SHORTENED:
        return label
    ordinal = label.rpartition("-")[2]
    names = {
        *comparison.kubernetes.claims,
        *map(qualified_name, comparison.state.claims.values()),
        *(f"{stem}-{ordinal}" for stem, _ in _templates(comparison)),
    }
    matches = [name for name in names if _as_labelled(name) == label]
    return matches[0] if len(matches) == 1 else None


def claim_spec(comparison: Comparison, volume: BoundVolume, claim: str) -> Manifest:
    """Return the best evidence of the PVC's StorageClass and modes, which Hetzner does not have."""
    claims = comparison.kubernetes.claims
    # A PVC from before the volume may have had another StorageClass.
    created = value_at(claims.get(claim), "metadata.creationTimestamp")
    is_later = created and datetime.fromisoformat(created) >= volume.created
    stem = _ORDINAL.sub("", claim)
    templates = [template for name, template in _templates(comparison) if name == stem]
    siblings = [entry for name, entry in claims.items() if _is_sibling(name, claim)]
    sources = [
        _original_claim(comparison, volume),
        claims[claim] if is_later else None,
        *([*templates, *siblings] if stem != claim else ()),
    ]
    specs = [source.get("spec") or {} for source in sources if source]
    return next((spec for spec in specs if spec.get("storageClassName")), specs[0] if specs else {})


def _original_claim(comparison: Comparison, volume: BoundVolume) -> Manifest | None:
    uid = claim_uid(volume)
    return comparison.state.claims.get(uid) or comparison.state.claims_at_restore.get(uid)


def _is_sibling(name: str, claim: str) -> bool:
    """Return whether two PVCs' names differ only in their ordinals, as in a StatefulSet."""
    if name == claim or not _ORDINAL.search(name):
        return False
    return _ORDINAL.sub("", name) == _ORDINAL.sub("", claim)


def _templates(comparison: Comparison) -> Iterator[tuple[str, Manifest]]:
    """Yield each claim template of a StatefulSet, with the name of its PVCs before the ordinal."""
    state = comparison.state
    existing = (*state.stateful_sets, *comparison.kubernetes.stateful_sets)
    for stateful_set in (*existing, *state.claims_at_restore.values()):
        namespace = value_at(stateful_set, "metadata.namespace")
        name = value_at(stateful_set, "metadata.name")
        for template in list_at(stateful_set, "spec.volumeClaimTemplates"):
            yield f"{namespace}/{value_at(template, 'metadata.name')}-{name}", template


def _as_labelled(claim: str) -> str:
    """Hetzner's driver keeps only the end of a long name."""
    namespace, _, name = claim.partition("/")
    return f"{namespace}/{name[-_LABEL_LENGTH:].lstrip('-.')}"
