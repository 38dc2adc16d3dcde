"""The parent of the cluster-wide resources in a cluster that is composed of separate components."""

from copy import copy
from functools import partial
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
        super().__init__(TYPE_OPERATIONS, name, {}, beside(plane, TYPE_OPERATIONS).merge(opts))
        self.scope = Scope(self, f"{name}-")
        self.register_outputs({})


def beside(plane: Part, type_token: str, name: str | None = None) -> pulumi.ResourceOptions:
    """
    Return the options for a sibling of a `ControlPlane`, which moves with it.

    The sibling has the name of the `ControlPlane`, unless it has a `name` that never changes.
    """
    given = plane.options or pulumi.ResourceOptions()
    own_alias = partial(_sibling_alias, type_token, name)
    aliases = [computed(own_alias, alias) for alias in given.aliases or ()]
    return providers_of(plane).merge(pulumi.ResourceOptions(parent=given.parent, aliases=aliases))


def sibling_urn(type_token: str, name: str | None, of_plane: str) -> str:
    path, found, plane_name = of_plane.partition(f"{TYPE_CONTROL_PLANE}::")
    return f"{path}{type_token}::{name or plane_name}" if found else of_plane


def _sibling_alias(type_token: str, name: str | None, of_plane: Any) -> Any:
    """Convert an alias of the `ControlPlane`, an `Alias` or a URN, to one of its sibling."""
    if isinstance(of_plane, str):
        return sibling_urn(type_token, name, of_plane)
    alias = copy(of_plane)
    if getattr(alias, "type_", None) == TYPE_CONTROL_PLANE:
        alias.type_ = type_token
    if name:
        alias.name = name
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
