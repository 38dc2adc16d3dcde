"""The Talos image of a cluster."""

from typing import Final

import pulumi

from oxide_components.components.servers.image_selection import Images
from oxide_components.engine.argument_keys import require_mapping

from .parts.part import Part
from .parts.spec_types import ImageSpec

_TYPE: Final = "oxide:index:Image"


class Image(Part):
    """
    The Talos version and extensions of all nodes, and the snapshots from which new servers boot.

        image = Image("image", {"extensions": ["siderolabs/iscsi-tools"]})

    Oxide builds one snapshot for each architecture that the cluster uses. If you change the version
    or the extensions, it upgrades the existing nodes in place.
    """

    ids: pulumi.Output[Images]
    """IDs of the Hetzner snapshots by architecture: `x86` or `arm`."""

    def __init__(
        self, name: str, args: ImageSpec, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        require_mapping(f"Image {name}", args)
        super().__init__(_TYPE, name, opts, args)

    def finish(self, ids: pulumi.Input[Images]) -> None:
        """
        Set the output `ids`. Called once the cluster's snapshots have been declared or looked up.
        """
        self.ids = pulumi.Output.from_input(ids)
        self.register_outputs({"ids": self.ids})
