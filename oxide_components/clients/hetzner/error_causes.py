"""Recognizes the Hetzner errors that have no error code of their own."""

import re
from collections.abc import Mapping
from typing import Final

from hcloud import APIException
from hcloud.actions import ActionFailedException

_NO_STOCK: Final = ("resource_unavailable", "placement_error")

_UNSUPPORTED_LOCATION: Final = "unsupported location for server type"
"""Hetzner also gives this answer for types that it lists and prices. It has no code of its own."""


def is_out_of_stock(error: APIException | ActionFailedException) -> bool:
    """Return whether Hetzner refused an order because the location cannot supply the type."""
    if isinstance(error, ActionFailedException):
        answer: Mapping[str, object] = error.action.error or {}
    else:
        answer = {"code": error.code, "message": error.message}
    if answer.get("code") == "invalid_input":
        return _UNSUPPORTED_LOCATION in str(answer.get("message")).lower()
    return answer.get("code") in _NO_STOCK


def is_missing_server(error: Exception) -> bool:
    """Return whether `get_server` of the hcloud provider failed because there is no such server."""
    return re.search("not found|no server found", str(error), re.IGNORECASE) is not None
