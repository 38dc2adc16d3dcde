"""Determines which resources of a stack's state a Pulumi command deletes."""

from dataclasses import dataclass

from oxide_components.engine.command_line import EngineCommand, matches_urn

from .resource import RecordedResource
from .state import State


@dataclass(frozen=True)
class DeletionScope:
    urns: frozenset[str] = frozenset()
    is_certain: bool = False
    """If false, the command may keep some of the resources."""

    def deletes(self, resource: RecordedResource) -> bool:
        """Return whether the cloud object is deleted too, and not only removed from the state."""
        is_skipped = resource.is_external or resource.is_retained or resource.awaits_replacement
        return resource.urn in self.urns and not is_skipped


def deletion_scope(command: EngineCommand, state: State) -> DeletionScope:
    everything = frozenset(resource.urn for resource in state.resources)
    if command.operation != "destroy":
        # Only the program knows what an update keeps.
        return DeletionScope(everything)
    if command.targets:
        # Without `--target-dependents`, Pulumi deletes nothing unless all of these are targets.
        return DeletionScope(state.with_dependents(command.targets), is_certain=True)
    excluded = {
        resource.urn
        for resource in state.resources
        if matches_urn(command.excludes, resource.urn)
        or (command.excludes_protected and resource.is_protected)
    }
    kept = state.with_dependencies(excluded)
    components = {resource.urn for resource in state.resources if resource.is_component}
    # If a kept resource depends on a component, Pulumi also keeps some children of that component.
    is_certain = all(
        components.isdisjoint(resource.needed_urns)
        for resource in state.resources
        if resource.urn in kept
    )
    return DeletionScope(everything - kept, is_certain)
