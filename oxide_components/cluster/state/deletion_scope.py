"""Determines which resources of a stack's state a Pulumi command deletes."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from oxide_components.engine.command_line import EngineCommand, matches_urn

StateResource = Mapping[str, Any]
"""A resource in the output of `pulumi stack export`, which lists it after its dependencies."""


@dataclass(frozen=True)
class DeletionScope:
    urns: frozenset[str] = frozenset()
    is_certain: bool = False
    """If false, the command may keep some of the resources."""

    def deletes(self, resource: StateResource) -> bool:
        """Return whether the cloud object is deleted too, and not only removed from the state."""
        is_skipped = any(map(resource.get, ("external", "retainOnDelete", "pendingReplacement")))
        return resource["urn"] in self.urns and not is_skipped


def deletion_scope(command: EngineCommand, resources: Sequence[StateResource]) -> DeletionScope:
    everything = frozenset(resource["urn"] for resource in resources)
    if command.operation != "destroy":
        # Only the program knows what an update keeps.
        return DeletionScope(everything)
    if command.targets:
        return DeletionScope(with_dependents(command.targets, resources), is_certain=True)
    excluded = {
        resource["urn"]
        for resource in resources
        if matches_urn(command.excludes, resource["urn"])
        or (command.excludes_protected and resource.get("protect"))
    }
    kept = with_dependencies(excluded, resources)
    components = {resource["urn"] for resource in resources if resource.get("custom") is False}
    # If a kept resource depends on a component, Pulumi also keeps some children of that component.
    is_certain = all(
        components.isdisjoint(_dependencies({**resource, "parent": None}))
        for resource in resources
        if resource["urn"] in kept
    )
    return DeletionScope(everything - kept, is_certain)


def with_dependencies(urns: Iterable[str], resources: Sequence[StateResource]) -> set[str]:
    """Add the resources that Pulumi can delete only after these."""
    closure = set(urns)
    for resource in reversed(resources):
        if resource["urn"] in closure:
            closure |= _dependencies(resource)
    return closure


def with_dependents(targets: Sequence[str], resources: Sequence[StateResource]) -> frozenset[str]:
    """
    Add the resources that depend on the targets.

    Without `--target-dependents`, Pulumi deletes nothing unless all of these are targets.
    """
    urns = set[str]()
    for resource in resources:
        if matches_urn(targets, resource["urn"]) or urns & _dependencies(resource):
            urns.add(resource["urn"])
    return frozenset(urns)


def provider_of(resource: StateResource) -> str:
    """Return the URN of the resource's provider, or "" if it has none."""
    return str(resource.get("provider", "")).rpartition("::")[0]


def _dependencies(resource: StateResource) -> set[str]:
    urns = [provider_of(resource), resource.get("parent"), resource.get("deletedWith")]
    urns += resource.get("dependencies") or ()
    for of_property in (resource.get("propertyDependencies") or {}).values():
        urns += of_property or ()
    return set(filter(None, urns))
