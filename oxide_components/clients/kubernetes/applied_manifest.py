"""
Determine what a failed or killed Helm revision has left in the cluster.

Helm patches an object with the difference between two manifests. Starting from the last good
manifest, it would not revert what the failed revision has applied. Starting from the failed one, it
would never again send what Kubernetes has rejected.
"""

from collections.abc import Mapping
from typing import Any

from oxide_components.common.formats import go_yaml

from .api import KubernetesApi
from .release_objects import identity_of, looked_up, parsed_manifest


def applied_manifest(api: KubernetesApi, release: str, previous: str, attempted: str) -> str:
    """Return the objects of both manifests, with the cluster's values where the two differ."""
    before = parsed_manifest(release, previous)
    after = parsed_manifest(release, attempted)
    documents = []
    for entry in looked_up(api, release, list((before | after).values())):
        identity = identity_of(entry.manifest)
        if entry.live is None or identity not in after:
            documents.append(entry.manifest.raw)
        else:
            old = before[identity].raw if identity in before else None
            documents.append(_applied(old, after[identity].raw, entry.live.raw))
    return go_yaml.dump_all(documents)


def _applied(before: Any, after: Any, live: Any) -> Any:
    if before == after:
        return after
    if not isinstance(live, Mapping):
        return live
    old_fields = before if isinstance(before, Mapping) else {}
    new_fields = after if isinstance(after, Mapping) else {}
    return {
        key: _applied(old_fields.get(key), new_fields.get(key), live.get(key))
        for key in {**old_fields, **new_fields}
        if key in live or old_fields.get(key) == new_fields.get(key)
    }
