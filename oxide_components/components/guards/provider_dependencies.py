"""
Lets `--target` work in a program whose provider has a component of Oxide in its `depends_on`.

The SDK turns such a component into all its resources. Pulumi updates providers in every run, and
fails if one depends on a resource whose creation `--target` skips. After an update of Oxide or of
the settings, that would block the targeted repairs.
"""

from collections.abc import Iterator, Sequence
from typing import Any

import pulumi
from pulumi.runtime import get_root_resource

from oxide_components.cluster.state.in_program import recorded_state
from oxide_components.cluster.state.resource_types import ResourceType
from oxide_components.engine.program_data import program_data


def watch_provider_dependencies() -> None:
    """Inspect the components and providers that a Python program declares from now on."""
    watched = program_data("provider_dependencies")
    if get_root_resource() is not None and not watched:
        watched["tree"] = tree = _ComponentTree()
        pulumi.runtime.register_stack_transformation(tree.transformed)


class _ComponentTree:
    """The children of Oxide's components."""

    def __init__(self) -> None:
        self._children: dict[object, list[pulumi.Resource]] = {}

    def transformed(
        self, args: pulumi.ResourceTransformationArgs
    ) -> pulumi.ResourceTransformationResult | None:
        if isinstance(args.resource, pulumi.ComponentResource) and args.type_.startswith("oxide:"):
            self._children[args.resource] = []
        if args.opts.parent in self._children:
            self._children[args.opts.parent].append(args.resource)
        elif isinstance(args.resource, pulumi.ProviderResource):
            return self._with_existing_dependencies(args)
        return None

    def _with_existing_dependencies(
        self, args: pulumi.ResourceTransformationArgs
    ) -> pulumi.ResourceTransformationResult | None:
        given = args.opts.depends_on
        entries: Sequence[Any] = given if isinstance(given, Sequence) else [given]
        components = [entry for entry in entries if self._has(entry)]
        if not components:
            return None
        existing: pulumi.Output[Any] = pulumi.Output.from_input(self._existing(components))
        opts = args.opts.merge(pulumi.ResourceOptions())
        opts.depends_on = [entry for entry in entries if not self._has(entry)]
        opts = opts.merge(pulumi.ResourceOptions(depends_on=existing))
        return pulumi.ResourceTransformationResult(args.props, opts)

    def _has(self, entry: object) -> bool:
        return isinstance(entry, pulumi.Resource) and entry in self._children

    async def _existing(self, components: Sequence[pulumi.Resource]) -> list[pulumi.Resource]:
        """Wait for all resources of the components, and return those that the state has."""
        # Unlike an unknown ID, the state gives the preview and the update the same answer.
        state = await recorded_state()
        resources = [*self._below(component) for component in components]
        urns = {resource: await resource.urn.future() for resource in resources}
        recorded = [resource for resource in resources if urns[resource] in state]
        # Until a cluster is complete, `--continue-on-error` must skip the provider after a failure.
        return recorded if state.of(ResourceType.KUBERNETES_VERSION) else resources

    def _below(self, component: pulumi.Resource) -> Iterator[pulumi.Resource]:
        for child in self._children[component]:
            yield from self._below(child) if child in self._children else [child]
