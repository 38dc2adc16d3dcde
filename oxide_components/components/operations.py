"""The parent of the resources that belong to a composed cluster as a whole."""

from typing import Final

import pulumi

from oxide_components.engine.scope import Scope

from .part import Part

_TYPE: Final = "oxide:index:Operations"


class Operations(pulumi.ComponentResource):
    """
    Holds what `Cluster` has as its own children, such as the identity and the rolling update.

    It is a sibling of the `ControlPlane`. The rolling update waits for Cilium and the workers, so
    as a child it would deadlock a program in which they have `depends_on=[plane]`.
    """

    def __init__(self, plane: Part, opts: pulumi.ResourceOptions | None = None) -> None:
        name, given = plane.pulumi_resource_name, plane.options or pulumi.ResourceOptions()
        # An alias that is a whole URN has the type of the control plane.
        aliases = [one for one in given.aliases or () if isinstance(one, pulumi.Alias)]
        own = pulumi.ResourceOptions(parent=given.parent, aliases=aliases)
        super().__init__(_TYPE, name, {}, providers_of(plane).merge(own).merge(opts))
        self.scope = Scope(self, f"{name}-")
        self.register_outputs({})


def providers_of(plane: pulumi.Resource) -> pulumi.ResourceOptions:
    """Return options with the providers of a control plane, for the other parts of its cluster."""
    providers = (plane.get_provider(f"{one}:index:Any") for one in ("oxide", "hcloud", "talos"))
    return pulumi.ResourceOptions(providers=[one for one in providers if one])
