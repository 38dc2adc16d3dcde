"""Reads `pulumi up --replace` from the engine's command line. Pulumi does not tell a provider."""

import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from .refused_destroy import engine_command

_OPTIONS: Final = ("--replace", "--target-replace")


def is_replaced(urn: str) -> bool:
    return any(_matches(pattern, urn) for pattern in _patterns())


def _patterns() -> Iterator[str]:
    for word, following in pairwise([*engine_command(), ""]):
        option, equals, value = word.partition("=")
        if option in _OPTIONS:
            yield value if equals else following


def _matches(pattern: str, urn: str) -> bool:
    """Match as Pulumi does: `**` stands for any text, and `*` for text without a colon."""
    expression = re.escape(pattern).replace(r"\*\*", ".*").replace(r"\*", "[^:]*")
    return re.fullmatch(expression, urn) is not None
