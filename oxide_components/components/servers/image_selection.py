"""Selects the Talos snapshot that a new server boots from."""

from collections.abc import Mapping
from typing import Any, Final

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.common.facts.hetzner_limits import server_type_architecture
from oxide_components.engine.component import computed, with_explanation, with_run_error
from oxide_components.errors import OxideError

type Images = Mapping[str, pulumi.Input[str]]
"""The IDs of Talos snapshots at Hetzner, by CPU architecture (x86, arm)."""

NO_IMAGE: Final = ""
"""Stands in for a deleted snapshot. Existing servers ignore their image."""


def given_images(image: str, parent: pulumi.Resource) -> pulumi.Input[Images]:
    """
    Resolve the setting `talos.image`, which is a snapshot ID or a label selector, to snapshot IDs
    by architecture.

    If the selector matches no snapshot for an architecture, that is not an error here. `image_for`
    raises the error when a server of that architecture is declared.
    """
    if image.isdigit():
        return {"x86": image, "arm": image}
    # List the images, because `get_image` fails with a traceback if none matches. Skip unfinished
    # snapshots, which cannot boot.
    asked = hcloud.get_images_output(
        with_selector=image,
        with_statuses=["available"],
        most_recent=True,
        opts=pulumi.InvokeOutputOptions(parent=parent),
    )
    fix = "check hcloud:token and the connection"
    token = "hcloud:index/getImages:getImages"
    listing = with_explanation(asked, token, "Hetzner's images cannot be listed", fix)
    # The newest image comes first, so reverse the list to let it win.
    return listing.images.apply(
        lambda images: {image.architecture: str(image.id) for image in reversed(images)}
    )


def image_for(
    images: pulumi.Input[Images], server_type: pulumi.Input[str], component: pulumi.Resource
) -> pulumi.Input[str]:
    """Return the ID of the snapshot that a server of this type boots from."""
    return computed(with_run_error(_chosen, component), images, server_type)


def _chosen(images: Images, server_type: str) -> Any:
    architecture = server_type_architecture(server_type)
    if architecture not in images:
        raise OxideError(
            f"there is no Talos image for {server_type}, whose architecture is {architecture}. If "
            "the type is right, remove talos.image to let Oxide create the images, or label your "
            "own snapshot to match talos.image. A separate WorkerPool can use only the cluster's "
            "images: set its server_type to a type of the cluster's architecture, or add an empty "
            "pool of this type to the cluster, so that the cluster provides the image"
        )
    return images[architecture]
