"""Checks that a server's type is in stock before the server is deleted and recreated."""

import os
from collections.abc import Sequence
from typing import Final

from oxide_components.clients.hetzner.api import explained
from oxide_components.settings.catalogue import catalogue_of

from .project import Project

IGNORE_STOCK: Final = "OXIDE_IGNORE_STOCK"
"""
Name of the environment variable that disables the check for sold-out server types. It exists
because the availability that Hetzner's API reports can be wrong.
"""


def sold_out_reason(
    project: Project, location: str, server_type: str, fallback_types: Sequence[str] = ()
) -> str | None:
    """
    Return a message if Hetzner lists `server_type` and all `fallback_types` as sold out in
    `location`, otherwise None.
    """
    if os.environ.get(IGNORE_STOCK, "").lower() in ("1", "true"):
        return None
    names = [server_type, *fallback_types]
    with explained("server types"):
        catalogue = catalogue_of(
            [*filter(None, map(project.client.server_types.get_by_name, names))]
        )
    usable = catalogue.orderable(server_type, fallback_types, location)
    if any(catalogue.is_available(one, location) for one in usable):
        return None
    return f"Hetzner lists {' and '.join(names)} as sold out in {location}"
