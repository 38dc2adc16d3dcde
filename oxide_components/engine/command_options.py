"""Reads options from the engine's command line. Pulumi does not pass them to a provider."""

import csv
import os
import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

_SHORT_SWITCHES: Final = "defjyQ"
"""These options take no value, so another option can follow in the same word, as in `-yt`."""


def option_values(command: Sequence[str], name: str, letter: str = "") -> list[str]:
    """Return the values of an option, from the command line or else from its variable."""
    values = []
    for word, following in pairwise([*command, ""]):
        match = re.fullmatch(f"--{name}(?:=(.*))?", word)
        if letter and not match:
            match = re.fullmatch(f"-[{_SHORT_SWITCHES}]*{letter}=?(.*)", word)
        if match:
            values.append(match[1] or following)
    return values or [value for row in csv.reader(_variable(name).splitlines()) for value in row]


def has_switch(command: Sequence[str], name: str) -> bool:
    value = _variable(name)
    for word in command:
        option, _, given = word.partition("=")
        if option == f"--{name}":
            value = given or "true"
    return value.lower() in ("true", "t", "1")


def matches_urn(patterns: Sequence[str], urn: str) -> bool:
    """Match as Pulumi does: `**` stands for any text, and `*` for text without a colon."""
    return any(
        re.fullmatch(re.escape(pattern).replace(r"\*\*", ".*").replace(r"\*", "[^:]*"), urn)
        for pattern in patterns
    )


def _variable(name: str) -> str:
    return os.environ.get(f"PULUMI_OPTION_{name.upper().replace('-', '_')}", "")
