"""Finds a token that Hetzner accepts, and looks up what Hetzner offers."""

import os
import re
from collections.abc import Set
from dataclasses import dataclass, field, replace

from oxide_components.clients.hetzner.client import ERRORS
from oxide_components.errors import OxideError
from oxide_components.messages.redaction import SECRET_TEXT, without_credentials
from oxide_components.settings.catalogue import Catalogue, Hetzner
from oxide_components.settings.parsing.unknown_keys import TOKEN

from .draft import Draft
from .questions import ask_for_token
from .validation import examine


@dataclass(frozen=True, kw_only=True)
class Lookup:
    token: str = field(default="", repr=False)
    """The token to store. HCLOUD_TOKEN is never stored."""
    has_token: bool = False
    """Whether there is a token, here or in HCLOUD_TOKEN, that is not known to be wrong."""
    catalogue: Catalogue | None = None
    unavailable: Set[tuple[str, str]] = frozenset()
    """The server types and locations that Hetzner lists as out of stock. That is only a hint."""
    failure: str = ""
    """The reason why there is no catalogue."""


def look_up(draft: Draft, token: str) -> Lookup:
    """Query Hetzner with the token, or else with HCLOUD_TOKEN."""
    endpoint = draft.given.get("hcloud:endpoint") or draft.existing.get("hcloud:endpoint", "")
    hetzner = Hetzner(token=token, endpoint=str(endpoint)).with_environment()
    if not hetzner.token:
        return Lookup(failure="there is no token")
    source = "the token" if token else "HCLOUD_TOKEN"
    try:
        catalogue = hetzner.look(examine(draft).settings)
    except ERRORS as error:
        if getattr(error, "code", None) == "unauthorized":
            return Lookup(failure=f"Hetzner rejects {source}")
        if not re.fullmatch(r"\S{64}", hetzner.token):
            return Lookup(failure=f"Hetzner's tokens have 64 characters, unlike {source}")
        return Lookup(token=token, has_token=True, failure=without_credentials(str(error)))
    unavailable = catalogue.sold_out if catalogue else frozenset()
    # Orders often succeed for types that Hetzner lists as unavailable.
    catalogue = catalogue and replace(catalogue, sold_out=frozenset())
    return Lookup(token=token, has_token=True, catalogue=catalogue, unavailable=unavailable)


def check_token(draft: Draft, token: str) -> Lookup:
    """Like `look_up`, but raise OxideError if the token is wrong."""
    lookup = look_up(draft, token)
    if token and not lookup.has_token:
        raise OxideError(
            f"{TOKEN}: {SECRET_TEXT} is not valid: {lookup.failure}; create one with read and "
            "write access in the Hetzner Console, under Security > API tokens"
        )
    return lookup


def ask_for_valid_token(draft: Draft, without_token: Lookup) -> Lookup:
    """Ask until the token is right, or the user gives none."""
    if os.getenv("HCLOUD_TOKEN") and not without_token.has_token:
        print(f"{without_token.failure}.")
    while token := ask_for_token(has_default=without_token.has_token):
        lookup = look_up(draft, token)
        if lookup.has_token:
            return lookup
        print(f"{lookup.failure}.")
    return without_token
