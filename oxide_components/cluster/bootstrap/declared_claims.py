"""
Copies the program's PVCs and StatefulSets at a restore, for `oxide reconnect`.

The next refresh drops those that the snapshot lacks from the state, even if its update is stopped.
Nothing else shows the StorageClass of their volumes.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from oxide_components.clients.kubernetes.kube_object import KubeObject
from oxide_components.cluster.state.resource_types import CLAIM_TYPE, STATEFUL_SET_TYPE
from oxide_components.cluster.state.stack_objects import read_stack_state
from oxide_components.common.formats.paths import list_at, value_at

_KEPT: Final = {
    "metadata": ("name", "namespace"),
    "spec": ("storageClassName", "accessModes", "volumeMode"),
}


def declared_claims(urn: str | None) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the UID and an excerpt of each such object in the state that has the resource `urn`."""
    for resource in read_stack_state(urn).of(CLAIM_TYPE, STATEFUL_SET_TYPE):
        uid = KubeObject(resource.manifest).uid
        if uid and isinstance(uid, str):
            yield uid, _excerpt(resource.manifest)


def _excerpt(manifest: Mapping[str, Any]) -> dict[str, Any]:
    excerpt: dict[str, Any] = {part: {} for part in _KEPT}
    for part, keys in _KEPT.items():
        for key in keys:
            value = value_at(manifest, f"{part}.{key}")
            # The exported state has a secret only as ciphertext, in a mapping.
            if isinstance(value, str) or (isinstance(value, list) and _are_plain(value)):
                excerpt[part][key] = value
    if templates := list_at(manifest, "spec.volumeClaimTemplates"):
        excerpt["spec"]["volumeClaimTemplates"] = [*map(_excerpt, templates)]
    return excerpt


def _are_plain(values: list[Any]) -> bool:
    return all(isinstance(value, str) for value in values)
