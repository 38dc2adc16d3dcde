"""Holds the Talos version and extensions. `assembly/foundation` declares their snapshots."""

from typing import Unpack

import pulumi

from oxide_components.common.facts import naming
from oxide_components.components.servers.image_selection import Images
from oxide_components.engine.stack_traces import without_stack_traces

from .arguments.given import NO_ARGS, given_arguments
from .arguments.spec_types import ImageSpec
from .base.part import Part


class Image(Part):
    """
    The Talos version and extensions of all nodes, and the snapshots from which new servers boot.

        image = Image("image", extensions=["siderolabs/iscsi-tools"])

    Oxide builds one snapshot for each architecture that the cluster uses. If you change the version
    or the extensions, it upgrades the existing nodes in place.
    """

    type_token = naming.TYPE_IMAGE

    ids: pulumi.Output[Images]
    """IDs of the Hetzner snapshots by architecture: `x86` or `arm`."""

    @without_stack_traces
    def __init__(
        self,
        name: str,
        args: ImageSpec = NO_ARGS,
        opts: pulumi.ResourceOptions | None = None,
        **keywords: Unpack[ImageSpec],
    ) -> None:
        super().__init__(name, opts, given_arguments(f"Image {name}", args, keywords))

    def finish(self, ids: pulumi.Input[Images]) -> None:
        """Set the output once the snapshots have been declared. For Oxide's internal use."""
        self.ids = pulumi.Output.from_input(ids)
        self.register_outputs({"ids": self.ids})
