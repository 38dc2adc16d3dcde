"""
The reader of a stack's state, for the command, the provider and the program.

    roster = state.first(RosterRecord, cluster="prod")
    servers = state.of(ServerRecord)
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, Self, cast, overload

from oxide_components.common.facts import naming
from oxide_components.common.formats.urns import is_in_oxide
from oxide_components.engine.command_line import matches_urn

from .records import (
    ComponentRecord,
    HelmReleaseRecord,
    IdentityRecord,
    OxideRecord,
    StackRecord,
)
from .resource import RecordedResource
from .resource_types import ResourceType


class State:
    """The resources of a stack, each after those that it depends on."""

    def __init__(
        self,
        resources: Iterable[RecordedResource] = (),
        operations: Iterable[tuple[str, RecordedResource]] = (),
        export: Mapping[str, Any] = frozendict(),
    ) -> None:
        self.resources = list(resources)
        self._operations = list(operations)
        self.export = export
        """The JSON, to import or to search. Empty unless this is a whole exported state."""
        self._records: dict[type[RecordedResource], list[Any]] = {}
        self._clusters: dict[str, State] = {}

    @classmethod
    def of_export(cls, export: Mapping[str, Any]) -> Self:
        """Read the output of `pulumi stack export`. Empty if the stack was never updated."""
        deployment = export.get("deployment") or {}
        operations = (
            (operation.get("type", ""), RecordedResource(operation["resource"]))
            for operation in deployment.get("pending_operations") or ()
        )
        return cls(map(RecordedResource, deployment.get("resources") or ()), operations, export)

    def __contains__(self, urn: object) -> bool:
        return urn in self._by_urn

    def get[R: RecordedResource = RecordedResource](
        self, urn: str | None, kind: type[R] | None = None
    ) -> R | None:
        """Return None unless the state has the resource, and it has the type of `kind`."""
        resource = self._by_urn.get(urn or "")
        if resource is None or kind is None:
            return cast(R | None, resource)
        return resource.read_as(kind) if resource.type == kind.type_token else None

    @overload
    def of[R: RecordedResource](
        self, kind: type[R], /, *, cluster: str | None = ...
    ) -> list[R]: ...

    @overload
    def of(self, *type_tokens: str, cluster: str | None = ...) -> list[RecordedResource]: ...

    def of(self, *kinds: Any, cluster: str | None = None) -> list[Any]:
        """Select resources by the class of their record or by type token, and by cluster."""
        if cluster is not None:
            return self.of_cluster(cluster).of(*kinds)
        if not isinstance(kind := kinds[0], type):
            return [resource for resource in self.resources if resource.type in kinds]
        return list(self._records_of(kind))

    def first[R: RecordedResource](self, kind: type[R], *, cluster: str | None = None) -> R | None:
        return next(iter(self.of(kind, cluster=cluster)), None)

    def sibling[R: RecordedResource](self, urn: str | None, kind: type[R]) -> R | None:
        """Return the resource of a type that has the same parent as `urn`."""
        if (resource := self.get(urn)) is None:
            return None
        return next((other for other in self.of(kind) if other.parent == resource.parent), None)

    def component(self, urn: str) -> ComponentRecord:
        """Return a component's outputs, which are empty if the state lacks it."""
        return (self.get(urn) or RecordedResource({})).read_as(ComponentRecord)

    def with_dependencies(self, urns: Iterable[str]) -> set[str]:
        """Add the resources that Pulumi can delete only after these."""
        closure = set(urns)
        for resource in reversed(self.resources):
            if resource.urn in closure:
                closure |= {resource.parent, *resource.needed_urns} - {""}
        return closure

    def with_dependents(self, targets: Sequence[str]) -> frozenset[str]:
        """Return the resources that match the values of `--target`, and all that depend on them."""
        urns = set[str]()
        for resource in self.resources:
            is_dependent = resource.parent in urns or not urns.isdisjoint(resource.needed_urns)
            if is_dependent or matches_urn(targets, resource.urn):
                urns.add(resource.urn)
        return frozenset(urns)

    @property
    def pending(self) -> list[RecordedResource]:
        """The resources that a running or killed update has begun to change."""
        return [resource for _, resource in self._operations]

    @property
    def pending_creates(self) -> list[RecordedResource]:
        return [resource for operation, resource in self._operations if operation == "creating"]

    @property
    def stack_outputs(self) -> Mapping[str, Any]:
        root = self.first(StackRecord)
        return root.exported if root else {}

    @cached_property
    def cluster_sources(self) -> list[OxideRecord]:
        """The resources that show a cluster in which the stack has nodes, with its credentials."""
        kinds = ResourceType.ROSTER, ResourceType.API_GATE, ResourceType.CLUSTER_IDENTITY
        return [source.read_as(OxideRecord) for source in self.of(*kinds)]

    @property
    def cluster_names(self) -> list[str]:
        return list(dict.fromkeys(source.cluster_name for source in self.cluster_sources))

    def of_cluster(self, name: str) -> State:
        """Return what Oxide's components declare for one cluster, without replaced objects."""
        if name not in self._clusters:
            is_only = self.cluster_names in ([], [name])
            resources = self.resources if is_only else self._named_or_below(name)
            declared = filter(_is_declared_by_oxide, resources)
            current = (resource for resource in declared if not resource.is_replaced)
            self._clusters[name] = State(current, self._operations)
        return self._clusters[name]

    def _named_or_below(self, name: str) -> Iterator[RecordedResource]:
        identities = self.of(IdentityRecord)
        inside = {identity.parent for identity in identities if identity.cluster_name == name}
        for resource in self.resources:
            if resource.parent in inside:
                inside.add(resource.urn)
            # A separately declared worker pool is not a child of its cluster's component.
            if resource.urn in inside or (is_in_oxide(resource.urn) and _names(resource, name)):
                yield resource

    @cached_property
    def _by_urn(self) -> dict[str, RecordedResource]:
        # The old object of an unfinished replacement has the same URN as the new one.
        old_first = sorted(self.resources, key=lambda resource: not resource.is_replaced)
        return {resource.urn: resource for resource in old_first}

    def _records_of(self, kind: type[RecordedResource]) -> list[Any]:
        if kind not in self._records:
            self._records[kind] = [kind(resource.stored) for resource in self.of(kind.type_token)]
        return self._records[kind]


def _names(resource: RecordedResource, cluster: str) -> bool:
    return cluster in (resource.cluster_name, resource.labels.get(naming.LABEL_CLUSTER))


def _is_declared_by_oxide(resource: RecordedResource) -> bool:
    """A program can also make a component the parent of its own Kubernetes objects."""
    if not is_in_oxide(resource.urn):
        return False
    if not resource.type.startswith("kubernetes:"):
        return True
    if naming.TYPE_CILIUM_RELEASE in resource.urn:
        # This component accepts the program's provider, and passes its own to all children.
        return (
            resource.read_as(HelmReleaseRecord).release_name == "cilium"
            or "-metadata-policy" in resource.urn
        )
    return is_in_oxide(resource.provider_urn) and resource.provider_urn.endswith("-kubernetes")
