"""Decrypts files with the age library."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

lazy import pyrage

from oxide_components.errors import OxideError


class WrongKeyError(OxideError):
    """A snapshot is encrypted for another age key."""


def decrypt(encrypted: Path, keys: Sequence[Any]) -> Path:
    """Decrypt a file into its directory. Raise WrongKeyError, or OxideError if it is damaged."""
    plain = encrypted.with_name("plain")
    try:
        pyrage.decrypt_file(str(encrypted), str(plain), keys)
    except (pyrage.DecryptError, OSError) as error:
        kind = WrongKeyError if "No matching keys" in str(error) else OxideError
        raise kind(str(error)) from None
    return plain
