"""Normalizes user input: invisible characters, quotes, booleans, enums and location names."""

import re
import unicodedata
from collections.abc import Iterable
from typing import Final

from oxide_components.common.facts.hetzner_limits import ZONES

MAX_PORT: Final = 65535
EVERY_PORT: Final = "any"
"""The `port` value of a firewall rule that covers all ports."""

SWITCHES: Final = {
    **dict.fromkeys(("true", "yes", "on", "y", "t", "1", "enabled", "enable"), True),
    **dict.fromkeys(("false", "no", "off", "n", "f", "0", "disabled", "disable"), False),
}

CITIES: Final = {
    **dict.fromkeys(("nuremberg", "nürnberg", "nuernberg", "nbg"), "nbg1"),
    **dict.fromkeys(("falkenstein", "fsn"), "fsn1"),
    **dict.fromkeys(("helsinki", "hel"), "hel1"),
    "ashburn": "ash",
    "hillsboro": "hil",
    "singapore": "sin",
}
_BESIDE_CITIES: Final = (
    r"dc\d*|park|1|va|virginia|or|oregon|eu|us|usa|ap|central|east|west|southeast"
    r"|de|germany|fi|finland|sg|hetzner"
)
"""
Matches the words to ignore next to a city or location code in a user's input, such as `germany`,
`dc14`, or the 1 in `Nuremberg 1`. Other numbers are not ignored: `Nuremberg 2` would be a different
location.
"""

_INVISIBLE: Final = dict.fromkeys(
    [0, 0xAD, *range(0x200B, 0x2010), *range(0x202A, 0x202F), 0x2060, 0xFEFF]
)
_QUOTES: Final = "\"'`\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00bb"
_MAX_QUOTE_DEPTH: Final = 10
_PLAIN: Final = re.compile("[^\u00b2\u00b3\u00b9\u2070-\u209c]+")
"""
Matches runs of characters that are safe to normalize with Unicode NFKC: all except superscripts and
subscripts, which NFKC would turn into ordinary digits and letters.
"""


def visible(text: str) -> str:
    """Remove invisible characters, and leading and trailing whitespace, from a string."""
    return text.translate(_INVISIBLE).strip()


def tidy(text: str) -> str:
    """Remove surrounding quotes, brackets and whitespace, and normalize full-width characters."""
    text = visible(_PLAIN.sub(lambda match: unicodedata.normalize("NFKC", match[0]), text))
    text = re.sub(r"^\[([^],]*)\]$", r"\1", text)
    for _ in range(_MAX_QUOTE_DEPTH):
        if len(text) > 1 and text[0] in _QUOTES and text[-1] in _QUOTES:
            text = text[1:-1].strip()
    return text


def without_spaces_around(separator_pattern: str, text: str) -> str:
    # A regex that begins with optional whitespace would take quadratic time.
    return "".join(part.strip() for part in re.split(f"({separator_pattern})", text))


def chosen(text: str, choices: Iterable[str]) -> str | None:
    """
    Return the entry of `choices` that matches `text`, or None. Case, separators and a plural `s`
    are ignored.

    A word that means false, such as `no`, matches the choice `off` or `none`.
    """
    by_spelling = {bare(choice).removesuffix("s"): choice for choice in choices}
    off = None
    if SWITCHES.get(text.lower()) is False:
        off = by_spelling.get("off") or by_spelling.get("none")
    return by_spelling.get(bare(text).removesuffix("s")) or off


def bare(text: str) -> str:
    """Return a name in lowercase and without separators."""
    return re.sub(r"[\W_]", "", text.lower())


def location(text: str) -> str | None:
    """Return the Hetzner location for a location code or city name, or None if it is invalid."""
    words = re.findall(r"[^\W_]+", text.lower())
    locations = {CITIES.get(word, word) for word in words if word in CITIES or word in ZONES}
    others = [w for w in words if w not in CITIES and w not in ZONES]
    if len(locations) == 1 and all(re.fullmatch(_BESIDE_CITIES, word) for word in others):
        return locations.pop()
    # Accept unknown codes: Hetzner may have added locations since this release.
    match = re.fullmatch(r"([a-z]{3})[\s-]?([0-9]?)(-dc[0-9]+)?", text.lower())
    return match and match[1] + match[2]
