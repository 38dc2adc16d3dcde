"""Removes secrets and IP addresses from the report, which users attach to a public issue."""

import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from oxide_components.cluster.state.recorded_secrets import recorded_plain_values, recorded_secrets
from oxide_components.cluster.state.secret_strings import credentials_in, random_words
from oxide_components.cluster.state.state import State
from oxide_components.commands.output.secret_mask import SecretMask
from oxide_components.commands.output.streams import printable
from oxide_components.messages.redaction import SECRET_TEXT, without_credentials

_ADDRESS = re.compile(
    r"(?<!\d)\d{1,3}(?:\.\d{1,3}){3}(?!\d)"
    # Every global or local IPv6 address starts with four digits.
    r"|(?<![\da-f])(?:[23][\da-f]|f[cde])[\da-f]{2}(?::[\da-f]{1,4}|::[\da-f]{0,4})+",
    re.IGNORECASE,
)
_IMPERSONAL = re.compile(r"10\.0\..*|127\.0\.0\.1|0\.0\.0\.0|169\.254\..*|172\.31\.1\.1")
"""The cluster's network, and the addresses that are the same for every user."""

_GENERATED = re.compile(r"(?=.*[A-Z\d])[\w+/=.-]{20,}")
"""The state also encrypts ordinary words, such as Helm values, which an error must still show."""


class Privacy:
    """Hides all other addresses too, because the user's may change or be that of a proxy."""

    def __init__(self, secrets: Iterable[str], settings: Mapping[str, str]) -> None:
        self._mask = SecretMask()
        self._mask.hide(secrets)
        for key, value in settings.items():
            without_braces = re.sub("[{}]", " ", value)
            self._mask.hide(credentials_in(f"{key}: {without_braces}"))
        self._numbers: dict[str, int] = {}

    def hide_secrets_of(self, export: Mapping[str, Any]) -> None:
        state = State.of_export(export)
        secrets = recorded_secrets(state) - recorded_plain_values(state)
        self._mask.hide(filter(_GENERATED.fullmatch, secrets))

    def public(self, text: str) -> str:
        text = _ADDRESS.sub(self._placeholder, text)
        text = without_credentials(self._mask.masked(text))
        # The state may be unreadable, or not have the secret yet.
        for word in random_words(text):
            text = text.replace(word, SECRET_TEXT)
        return printable(text.replace(f"{Path.home()}/", "~/"))

    def _placeholder(self, address: re.Match[str]) -> str:
        if _IMPERSONAL.fullmatch(address[0]):
            return address[0]
        number = self._numbers.setdefault(address[0], len(self._numbers) + 1)
        return f"[address {number}]"
