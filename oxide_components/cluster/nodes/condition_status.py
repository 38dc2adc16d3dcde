"""Evaluate the `rollout.waitFor` conditions against the objects in a cluster."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from http import HTTPStatus
from typing import Any
from urllib.parse import urlencode

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.common.formats.json_path import values_at
from oxide_components.errors import listed
from oxide_components.settings.schema.wait_conditions import WaitCondition


class NoMatchError(ApiUnavailableError):
    """
    A `rollout.waitFor` condition matches no object.

    Such a condition counts as unmet, because otherwise a typo would silently disable it.
    """


@dataclass
class ConditionCheck:
    """Evaluates one `rollout.waitFor` condition against a cluster."""

    api: KubernetesApi
    condition: WaitCondition

    def unmet_reason(self) -> str | None:
        """Return a message that lists the objects violating the condition, or None if it holds."""
        wanted = self.condition
        reasons = [
            f"{qualified_name(resource)} {reason}"
            for resource in self._objects()
            if (reason := self._violation(resource))
        ]
        if not reasons:
            return None
        return f"{wanted.resource} {wanted.json_path} is not {wanted.value}: {listed(reasons)}"

    def _violation(self, resource: Mapping[str, Any]) -> str | None:
        wanted = self.condition
        observed = values_at(resource, ".status.observedGeneration")
        if observed and observed[0].isdigit():  # noqa: SIM102  some operators store a hash
            if int(observed[0]) < resource["metadata"].get("generation", 0):
                return "has an outdated status"
        values = values_at(resource, wanted.json_path)
        if not values:
            return "lacks the field"
        accepted = {_comparable(value) for value in (wanted.value, *wanted.other_values)}
        if not (wrong := [value for value in values if _comparable(value) not in accepted]):
            return None
        return "has a different value" if self._path.endswith("/secrets") else f"has {wrong[0]:.80}"

    def _objects(self) -> list[dict[str, Any]]:
        wanted = self.condition
        by_name = f"metadata.name={wanted.name}" if wanted.name else ""
        selectors = {"labelSelector": wanted.selector, "fieldSelector": by_name}
        query = urlencode({key: selector for key, selector in selectors.items() if selector})
        path = f"{self._path}?{query}"
        try:
            objects = self.api.items(path)
        except ApiUnavailableError as error:
            if wanted.selector and self.api.request("GET", path)[0] == HTTPStatus.BAD_REQUEST:
                raise NoMatchError(f"selector {wanted.selector} is invalid: {error}") from None
            raise
        if not objects:
            where = [wanted.name, wanted.selector, wanted.namespace and f"in {wanted.namespace}"]
            raise NoMatchError(" ".join(filter(None, [f"no {wanted.resource} match", *where])))
        return objects

    @cached_property
    def _path(self) -> str:
        """The API path for listing the condition's objects, found through API discovery."""
        wanted = self.condition
        name, _, group = wanted.resource.partition(".")
        for prefix, resource in self._resources(group):
            names = [resource["name"], resource["kind"].lower(), *resource.get("shortNames", ())]
            if name in names and "/" not in resource["name"]:
                is_scoped = wanted.namespace and resource["namespaced"]
                scope = f"/namespaces/{wanted.namespace}" if is_scoped else ""
                return f"{prefix}{scope}/{resource['name']}"
        raise NoMatchError(f"the cluster has no resource type {wanted.resource}")

    def _resources(self, group: str) -> Iterator[tuple[str, Mapping[str, Any]]]:
        """
        Yield each resource type of an API group, or of all groups if `group` is empty.

        Each item is the path of the group version, such as `/apis/apps/v1`, and the type's
        `APIResource` entry from API discovery.
        """
        groups = (self.api.call("GET", "/apis") or {}).get("groups", ())
        prefixes = [] if group else ["/api/v1"]
        for api_group in groups:
            if group in ("", api_group["name"]):
                # Search all versions: a resource can be missing from its group's preferred version.
                versions = [api_group["preferredVersion"], *api_group["versions"]]
                prefixes += [f"/apis/{version['groupVersion']}" for version in versions]
        for prefix in dict.fromkeys(prefixes):
            # When searching all groups, skip unavailable aggregated APIs, such as the metrics
            # server's.
            with suppress(*(() if group else (ApiUnavailableError,))):
                listing = self.api.call("GET", prefix) or {}
                yield from ((prefix, resource) for resource in listing.get("resources", ()))


def unmet_conditions(api: KubernetesApi, conditions: Sequence[WaitCondition]) -> list[str]:
    """
    Return a message for each `rollout.waitFor` condition that is currently unmet.

    Raises ApiUnavailableError if the cluster cannot be queried.
    """
    lines = []
    for index, condition in enumerate(conditions):
        try:
            reason = ConditionCheck(api, condition).unmet_reason()
        except NoMatchError as error:
            reason = str(error)
        if reason:
            lines.append(f"rollout.waitFor[{index}]: {reason}")
    return lines


def _comparable(value: str) -> str:
    """
    Convert the strings `True` and `False` to lowercase, and return other values unchanged.

    A condition's status is `True` in Kubernetes, but YAML parses an unquoted `True` in the settings
    as a boolean, which reaches Oxide as `true`.
    """
    return value.lower() if value in ("True", "False") else value
