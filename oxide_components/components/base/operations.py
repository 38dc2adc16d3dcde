"""The parent of the cluster-wide resources in a cluster that is composed of separate components."""

from copy import copy
from typing import Any

import pulumi

from oxide_components.common.facts.naming import TYPE_CONTROL_PLANE, TYPE_OPERATIONS
from oxide_components.engine.component import computed
from oxide_components.engine.scope import Scope

from .part import Part


class Operations(pulumi.ComponentResource):
    """
    The parent of cluster-wide resources, such as the `ClusterIdentity` and the rolling update, in a
    program that uses `ControlPlane` instead of `Cluster`.

    It is a sibling of the `ControlPlane`, not a child. The rolling update waits for Cilium and the
    workers. If these have `depends_on=[plane]`, they wait for all children of the `ControlPlane`,
    so a rolling update among those children would deadlock.
    """

    def __init__(self, plane: Part, opts: pulumi.ResourceOptions | None = None) -> None:
        name = plane.pulumi_resource_name
        given = plane.options or pulumi.ResourceOptions()
        aliases = [computed(_own_alias, alias) for alias in given.aliases or ()]
        own = pulumi.ResourceOptions(parent=given.parent, aliases=aliases)
        super().__init__(TYPE_OPERATIONS, name, {}, providers_of(plane).merge(own).merge(opts))
        self.scope = Scope(self, f"{name}-")
        self.register_outputs({})


def _own_alias(of_plane: Any) -> Any:
    """Convert an alias of the `ControlPlane`, an `Alias` or a URN, to one of its `Operations`."""
    if isinstance(of_plane, str):
        return of_plane.replace(f"{TYPE_CONTROL_PLANE}::", f"{TYPE_OPERATIONS}::", 1)
    alias = copy(of_plane)
    if getattr(alias, "type_", None) == TYPE_CONTROL_PLANE:
        alias.type_ = TYPE_OPERATIONS
    return alias


def providers_of(plane: pulumi.Resource) -> pulumi.ResourceOptions:
    """
    Return resource options with the oxide, hcloud and talos providers of a `ControlPlane`, so that
    other components of its cluster use the same providers.
    """
    providers = (
        plane.get_provider(f"{package}:index:Any") for package in ("oxide", "hcloud", "talos")
    )
    return pulumi.ResourceOptions(providers=[provider for provider in providers if provider])
