"""Ask the API server which resource types it serves."""

from collections.abc import Iterator
from contextlib import suppress

from .api import ApiUnavailableError, KubernetesApi
from .fields import Fields, Json, flag, text, texts


class ResourceType(Fields):
    """An `APIResource` entry of one group version."""

    plural = text("name")
    kind = text("kind")
    short_names = texts("shortNames")
    is_namespaced = flag("namespaced")

    def __init__(self, raw: Json, api_root: str) -> None:
        super().__init__(raw)
        self._api_root = api_root

    def collection(self, namespace: str) -> str:
        """Return the API path of its objects. A type without namespaces ignores `namespace`."""
        scope = f"/namespaces/{namespace}" if namespace and self.is_namespaced else ""
        return f"{self._api_root}{scope}/{self.plural}"


def resource_types(api: KubernetesApi, api_version: str) -> list[ResourceType]:
    """Return the types of a group version, such as `apps/v1`, without subresources."""
    root = f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"
    entries = (api.call("GET", root) or {}).get("resources") or ()
    return [ResourceType(entry, root) for entry in entries if "/" not in entry["name"]]


def find_resource_type(api: KubernetesApi, resource: str) -> ResourceType | None:
    """Look up a type as kubectl names it, such as `sts` or `statefulsets.apps`."""
    name, _, group = resource.partition(".")
    for api_version in dict.fromkeys(_api_versions(api, group)):
        # When searching all groups, skip unavailable aggregated APIs, such as the metrics server's.
        with suppress(*(() if group else (ApiUnavailableError,))):
            for served in resource_types(api, api_version):
                if name in (served.plural, served.kind.lower(), *served.short_names):
                    return served
    return None


def _api_versions(api: KubernetesApi, group: str) -> Iterator[str]:
    """Yield the versions of an API group, or of all groups if `group` is empty."""
    if not group:
        yield "v1"
    for api_group in (api.call("GET", "/apis") or {}).get("groups", ()):
        if group in ("", api_group["name"]):
            # Search all versions: a resource can be missing from its group's preferred version.
            versions = [api_group["preferredVersion"], *api_group["versions"]]
            yield from (version["groupVersion"] for version in versions)
