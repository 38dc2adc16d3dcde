"""
Tells ordinary values from secrets.

A secret patch or Helm value also contains values such as `true`, `kube-system` or a node's name.
Masking these would break messages and commands, and the gaps would give them away.
"""

import re
from collections.abc import Iterable
from functools import cache
from pathlib import Path
from typing import Final

WORD: Final = re.compile(r"[^\W_]+")
NAME: Final = re.compile(r"\w+(?:[./-]\w+)*")

_QUANTITY: Final = re.compile(r"v?[0-9]{1,5}(?:\.[0-9]{1,3}){0,2}(?:[smh%]|[KMGT]i?B?)?")


class PublicValues:
    """Small numbers, the words of Oxide's own messages and defaults, and the added values."""

    def __init__(self) -> None:
        self._terms: set[str] = set()

    def add(self, values: Iterable[str]) -> None:
        for value in values:
            self._terms |= {value, *_terms_in(value)}

    def __contains__(self, value: str) -> bool:
        return value in self._terms or bool(_QUANTITY.fullmatch(value)) or value in _own_terms()


@cache
def _own_terms() -> set[str]:
    """Read the package's source, which is published, and which no list of words could follow."""
    package = Path(__file__).parents[2]
    chunks: set[str] = set()
    for file in package.rglob("*.py"):
        # The mocks have made-up secrets.
        if file.parent != package / "testing":
            chunks.update(file.read_text(encoding="utf-8").split())
    return _terms_in(" ".join(chunks))


def _terms_in(text: str) -> set[str]:
    return {*WORD.findall(text), *NAME.findall(text)}
