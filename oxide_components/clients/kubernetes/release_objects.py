"""
Find and recreate objects of a Helm release that were deleted from the cluster. Helm itself does not
detect such deletions.
"""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Final
from urllib.parse import quote

from oxide_components.common.formats import go_yaml
from oxide_components.errors import OxideError

from .api import KubernetesApi
from .discovery import ResourceType, resource_types
from .helm_history import NAMESPACE, Revision, owned_by
from .kube_object import KubeObject
from .workloads import WORKLOADS

_TRANSIENT: Final = ("Job", "Pod")
"""
Kinds of objects that may be deleted once they have run to completion, so that their absence is not
a problem.
"""


@dataclass(frozen=True, kw_only=True)
class ReleaseObject:
    """One Kubernetes object from the manifest of a Helm release's newest revision."""

    release: str
    manifest: KubeObject = field(repr=False)
    collection: str
    """The API path for creating objects of this kind."""
    live: KubeObject | None = field(repr=False)
    """The object in the cluster, which is a `Workload` if it can be. None if it was deleted."""

    def __str__(self) -> str:
        return f"{self.manifest.kind} {self.manifest.name}"

    def restore(self, api: KubernetesApi) -> None:
        """
        Recreate the object from its manifest, with the labels and annotations that mark it as part
        of the Helm release. Do nothing if the object already exists.
        """
        metadata = dict(self.manifest.raw["metadata"])
        for key, entries in owned_by(self.release).items():
            metadata[key] = {**(metadata.get(key) or {}), **entries}
        path = f"{self.collection}?fieldManager=helm"
        status, _ = api.request("POST", path, {**self.manifest.raw, "metadata": metadata})
        if status >= HTTPStatus.MULTIPLE_CHOICES and status != HTTPStatus.CONFLICT:
            # Omit the response body: it can quote the data of a Secret.
            raise OxideError(
                f"the Kubernetes API rejects {self} of the Helm release {self.release} with HTTP "
                f"{status}. To see why, run `helm -n {NAMESPACE} get manifest {self.release} | "
                f"kubectl -n {NAMESPACE} apply --dry-run=server -f -`"
            )


def release_objects(api: KubernetesApi, release: str, revision: Revision) -> list[ReleaseObject]:
    """Fetch each object of a revision from the cluster, in the order of its manifest."""
    manifests = parsed_manifest(release, revision.release.get("manifest") or "").values()
    lasting = [manifest for manifest in manifests if manifest.kind not in _TRANSIENT]
    return looked_up(api, release, lasting)


def identity_of(manifest: KubeObject) -> tuple[str, ...]:
    return manifest.kind, manifest.namespace or NAMESPACE, manifest.name


def parsed_manifest(release: str, text: str) -> dict[tuple[str, ...], KubeObject]:
    """Return the objects of a manifest by their identity. Of duplicates, the first one counts."""
    try:
        documents = go_yaml.load_manifest(text)
    except go_yaml.YAMLError:
        # Omit the parser's message, which can quote a Secret.
        raise OxideError(f"the manifest of the Helm release {release} is not valid YAML") from None
    manifests: dict[tuple[str, ...], KubeObject] = {}
    for manifest in map(KubeObject, documents):
        if manifest.name:
            manifests.setdefault(identity_of(manifest), manifest)
    return manifests


def looked_up(
    api: KubernetesApi, release: str, manifests: Sequence[KubeObject]
) -> list[ReleaseObject]:
    """Fetch the object of each manifest, except those of kinds that the cluster does not serve."""
    versions = list({manifest.api_version for manifest in manifests})

    def types_by_kind(version: str) -> dict[str, ResourceType]:
        return {entry.kind: entry for entry in resource_types(api, version)}

    def look_up(manifest: KubeObject) -> ReleaseObject | None:
        resource_type = served[manifest.api_version].get(manifest.kind)
        if resource_type is None:
            # The CRD was deleted, so the object cannot exist.
            return None
        collection = resource_type.collection(manifest.namespace or NAMESPACE)
        # A rejected revision can have names that are not even valid in a path.
        name = quote(str(manifest.name), safe=":")
        raw = None if "%" in name else api.call("GET", f"{collection}/{name}")
        live = WORKLOADS.get(manifest.kind, KubeObject)(raw) if raw else None
        return ReleaseObject(release=release, manifest=manifest, collection=collection, live=live)

    with ThreadPoolExecutor(8) as threads:
        served = dict(zip(versions, threads.map(types_by_kind, versions), strict=True))
        return list(filter(None, threads.map(look_up, manifests)))
