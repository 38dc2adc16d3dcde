"""
Find and recreate objects of a Helm release that were deleted from the cluster. Helm itself does not
detect such deletions.
"""

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote

from oxide_components.common.formats import go_yaml
from oxide_components.errors import OxideError

from .api import KubernetesApi
from .helm_history import NAMESPACE, Revision, owned_by

WORKLOADS: Final = ("DaemonSet", "Deployment", "StatefulSet")

_TRANSIENT: Final = ("Job", "Pod")
"""
Kinds of objects that may be deleted once they have run to completion, so that their absence is not
a problem.
"""


@dataclass(frozen=True, kw_only=True)
class ReleaseObject:
    """One Kubernetes object from the manifest of a Helm release's newest revision."""

    release: str
    manifest: Mapping[str, Any] = field(repr=False)
    collection: str
    """The API path for creating objects of this kind."""
    live: Mapping[str, Any] | None = field(repr=False)
    """The object in the cluster; None if it was deleted."""

    @property
    def kind(self) -> str:
        return str(self.manifest["kind"])

    @property
    def name(self) -> str:
        return str(self.manifest["metadata"]["name"])

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"

    def restore(self, api: KubernetesApi) -> None:
        """
        Recreate the object from its manifest, with the labels and annotations that mark it as part
        of the Helm release. Do nothing if the object already exists.
        """
        metadata = dict(self.manifest["metadata"])
        for key, entries in owned_by(self.release).items():
            metadata[key] = {**(metadata.get(key) or {}), **entries}
        path = f"{self.collection}?fieldManager=helm"
        status, _ = api.request("POST", path, {**self.manifest, "metadata": metadata})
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
    lasting = [manifest for manifest in manifests if manifest["kind"] not in _TRANSIENT]
    return looked_up(api, release, lasting)


def identity_of(manifest: Mapping[str, Any]) -> tuple[str, ...]:
    metadata = manifest["metadata"]
    return manifest["kind"], metadata.get("namespace") or NAMESPACE, metadata["name"]


def parsed_manifest(release: str, text: str) -> dict[tuple[str, ...], Mapping[str, Any]]:
    """Return the objects of a manifest by their identity. Of duplicates, the first one counts."""
    try:
        documents = go_yaml.load_manifest(text)
    except go_yaml.YAMLError:
        # Omit the parser's message, which can quote a Secret.
        raise OxideError(f"the manifest of the Helm release {release} is not valid YAML") from None
    manifests: dict[tuple[str, ...], Mapping[str, Any]] = {}
    for document in documents:
        if (document.get("metadata") or {}).get("name"):
            manifests.setdefault(identity_of(document), document)
    return manifests


def looked_up(
    api: KubernetesApi, release: str, manifests: Sequence[Mapping[str, Any]]
) -> list[ReleaseObject]:
    """Fetch the object of each manifest, except those of kinds that the cluster does not serve."""
    versions = list({manifest["apiVersion"] for manifest in manifests})

    def look_up(manifest: Mapping[str, Any]) -> ReleaseObject | None:
        kind = served[manifest["apiVersion"]].get(manifest["kind"])
        if kind is None:
            # The CRD was deleted, so the object cannot exist.
            return None
        namespace = manifest["metadata"].get("namespace") or NAMESPACE
        scope = f"/namespaces/{namespace}" if kind["namespaced"] else ""
        collection = f"{_root(manifest['apiVersion'])}{scope}/{kind['name']}"
        # A rejected revision can have names that are not even valid in a path.
        name = quote(str(manifest["metadata"]["name"]), safe=":")
        live = None if "%" in name else api.call("GET", f"{collection}/{name}")
        return ReleaseObject(release=release, manifest=manifest, collection=collection, live=live)

    with ThreadPoolExecutor(8) as threads:
        served = dict(
            zip(versions, threads.map(lambda version: _kinds(api, version), versions), strict=True)
        )
        return list(filter(None, threads.map(look_up, manifests)))


def ready_pods(workload: Mapping[str, Any]) -> tuple[int, int]:
    """Return the ready and desired pod counts of a DaemonSet, Deployment or StatefulSet."""
    status = workload.get("status") or {}
    if workload.get("kind") == "DaemonSet":
        return status.get("numberReady", 0), status.get("desiredNumberScheduled", 0)
    return status.get("readyReplicas", 0), workload["spec"].get("replicas", 1)


def _root(api_version: str) -> str:
    return f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"


def _kinds(api: KubernetesApi, api_version: str) -> dict[str, Mapping[str, Any]]:
    """Return the resource types that an API version serves, by kind. Subresources are left out."""
    listed = (api.call("GET", _root(api_version)) or {}).get("resources") or ()
    return {resource["kind"]: resource for resource in listed if "/" not in resource["name"]}
