"""Which Talos snapshot a new server boots from."""

from collections.abc import Mapping
from typing import Any

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.engine.component import computed, with_explanation, with_run_error
from oxide_components.errors import OxideError
from oxide_components.facts.hetzner_limits import server_type_architecture

Images = Mapping[str, pulumi.Input[str]]
"""Ids of snapshots by architecture."""


def given_images(image: str, parent: pulumi.Resource) -> pulumi.Input[Images]:
    """The user's snapshots, by id or as the newest of a label selector. A missing one is an error of the first server that needs it."""
    if image.isdigit():
        return {"x86": image, "arm": image}
    # The function for a single image would fail with a traceback where there is none. A snapshot that is still being made boots nothing.
    asked = hcloud.get_images_output(
        with_selector=image,
        with_statuses=["available"],
        most_recent=True,
        opts=pulumi.InvokeOutputOptions(parent=parent),
    )
    fix = "check hcloud:token and the connection"
    found = with_explanation(asked, "Hetzner's images cannot be listed", fix)
    # The look-up puts the newest first.
    return found.images.apply(
        lambda images: {image.architecture: str(image.id) for image in reversed(images)}
    )


def image_for(images: pulumi.Input[Images], server_type: pulumi.Input[str]) -> pulumi.Input[str]:
    """Id of the snapshot that a server of this type boots from."""
    return computed(with_run_error(_chosen), images, server_type)


def _chosen(images: Images, server_type: str) -> Any:
    architecture = server_type_architecture(server_type)
    if architecture not in images:
        raise OxideError(
            f"there is no Talos image for {server_type}, whose architecture is {architecture}. If the type is right, remove talos.image, "
            "and Oxide creates the images that the cluster's pools need, or label a snapshot of yours as talos.image says. For a "
            "WorkerPool beside the cluster, set server_type to a type of the cluster's architecture, or give the cluster an empty pool "
            "with this one"
        )
    return images[architecture]
