"""Evaluate the `rollout.waitFor` conditions against the objects in a cluster."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from http import HTTPStatus

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi, selecting
from oxide_components.clients.kubernetes.discovery import find_resource_type
from oxide_components.clients.kubernetes.kube_object import KubeObject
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
            f"{resource.qualified_name} {reason}"
            for resource in self._objects()
            if (reason := self._violation(resource))
        ]
        if not reasons:
            return None
        return f"{wanted.resource} {wanted.json_path} is not {wanted.value}: {listed(reasons)}"

    def _violation(self, resource: KubeObject) -> str | None:
        wanted = self.condition
        observed = resource.values_at(".status.observedGeneration")
        if observed and observed[0].isdigit():  # noqa: SIM102  some operators store a hash
            if int(observed[0]) < resource.generation:
                return "has an outdated status"
        values = resource.values_at(wanted.json_path)
        if not values:
            return "lacks the field"
        accepted = {_comparable(value) for value in (wanted.value, *wanted.other_values)}
        if not (wrong := [value for value in values if _comparable(value) not in accepted]):
            return None
        return "has a different value" if self._path.endswith("/secrets") else f"has {wrong[0]:.80}"

    def _objects(self) -> list[KubeObject]:
        wanted = self.condition
        by_name = f"metadata.name={wanted.name}" if wanted.name else ""
        path = selecting(self._path, labels=wanted.selector or "", fields=by_name)
        try:
            objects = self.api.items(path)
        except ApiUnavailableError as error:
            if wanted.selector and self.api.request("GET", path)[0] == HTTPStatus.BAD_REQUEST:
                raise NoMatchError(f"selector {wanted.selector} is invalid: {error}") from None
            raise
        if not objects:
            where = [wanted.name, wanted.selector, wanted.namespace and f"in {wanted.namespace}"]
            raise NoMatchError(" ".join(filter(None, [f"no {wanted.resource} match", *where])))
        return [*map(KubeObject, objects)]

    @cached_property
    def _path(self) -> str:
        """The API path for listing the condition's objects, found through API discovery."""
        wanted = self.condition
        if (resource_type := find_resource_type(self.api, wanted.resource)) is None:
            raise NoMatchError(f"the cluster has no resource type {wanted.resource}")
        return resource_type.collection(wanted.namespace or "")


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
