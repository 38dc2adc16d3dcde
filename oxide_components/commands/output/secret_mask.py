"""
Finds known secrets in text, also if they are escaped, wrapped, truncated or in Base64.

Comparisons ignore whitespace and backslashes, so wrapping and repeated quoting change nothing.
Each position of the text takes a bounded number of lookups, however many secrets there are.
"""

import base64
import json
import re
from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Final
from urllib.parse import quote, quote_plus

from oxide_components.messages.redaction import SECRET_TEXT

from .names import name_spans

_SHORTEST: Final = 4
_SHORTEST_INSIDE_WORD: Final = 8
_FRAGMENT: Final = 12
"""The length from which a part of a secret is recognized."""
_TEXT_FRAGMENT: Final = 24
"""The same for a secret with whitespace, such as a patch, which shares phrases with messages."""

_TRIVIAL: Final = re.compile(
    r"(?i:true|false|null)|kube-system|v?[0-9]{1,5}(?:\.[0-9]{1,3}){0,2}(?:[smh%]|[KMGT]i?B?)?"
)
_COMPARED: Final = re.compile(r"[^\s\\\x00-\x1f]")
_INSIDE_WORD: Final = re.compile(r"(?<=[^\W_])(?<!\\[nrt])(?<!%[0-9A-F]{2})[^\W_]")
_BASE64: Final = re.compile(
    # A long line can continue in the next one.
    r"(?:[\w+/-]{60,}+(?:\s++|\\++n)(?=[\w+/-]*[A-Z=]))*[\w+/-]++={0,2}",
    re.ASCII,
)
_LINE_BREAK_OR_PADDING: Final = re.compile(r"\s|\\+n|=")
_GO_ESCAPES: Final = {ord(character): rf"\u{ord(character):04x}" for character in "<>&"}

type _Span = tuple[int, int]


class SecretMask:
    def __init__(self) -> None:
        self.names: set[str] = set()
        """These stay readable."""
        self._fragments: set[str] = set()
        self._lengths: dict[str, set[int]] = {}
        """The lengths of the fragments, by their first characters."""
        self._words: set[str] = set()

    def hide(self, secrets: Iterable[str]) -> None:
        for secret in map(str.strip, secrets):
            if len(secret) >= _SHORTEST and not _TRIVIAL.fullmatch(secret):
                self._index(secret)

    def masked(self, text: str) -> str:
        readable = {*range(*span) for span in name_spans(text, self.names)}
        hidden = {*range(*span) for span in self._spans(text)}
        parts = []
        for is_hidden, run in groupby(range(len(text)), lambda index: index in hidden):
            indexes = list(run)
            is_masked = is_hidden and not readable.issuperset(indexes)
            parts.append(SECRET_TEXT if is_masked else text[indexes[0] : indexes[-1] + 1])
        return "".join(parts)

    def _index(self, secret: str) -> None:
        if secret.isalpha() and len(secret) < _FRAGMENT:
            self._words.add(secret)
        length = _TEXT_FRAGMENT if len(secret.split()) > 1 else _FRAGMENT
        for form in _escaped_forms(secret):
            compared = "".join(_COMPARED.findall(form))
            for fragment in _windows(compared, min(length, len(compared))):
                self._fragments.add(fragment)
                self._lengths.setdefault(fragment[:_SHORTEST], set()).add(len(fragment))

    def _spans(self, text: str, layers: int = 2) -> Iterator[_Span]:
        """
        Yield the positions of the secrets in a string.

        A registry's password has two `layers` of Base64 in a Secret.
        """
        yield from self._plain_spans(text)
        if not layers:
            return
        for match in _BASE64.finditer(text):
            digits = _LINE_BREAK_OR_PADDING.sub("", match[0])
            if len(digits) > _SHORTEST and any(self._spans(_decoded(digits), layers - 1)):
                yield match.span()

    def _plain_spans(self, text: str) -> Iterator[_Span]:
        positions = [match.start() for match in _COMPARED.finditer(text)]
        compared = "".join(text[position] for position in positions)
        for first, beginning in enumerate(_windows(compared, _SHORTEST)):
            for length in self._lengths.get(beginning, ()):
                if (fragment := compared[first : first + length]) in self._fragments:
                    start = positions[first]
                    end = positions[first + len(fragment) - 1] + 1
                    if not self._is_coincidence(fragment, text, start, end):
                        yield start, end

    def _is_coincidence(self, fragment: str, text: str, start: int, end: int) -> bool:
        """Whether a short secret matches only across two words, or inside one."""
        if fragment in self._words and re.search(r"\w \w", text[start:end]):
            return True
        cuts_word = _INSIDE_WORD.match(text, start) or _INSIDE_WORD.match(text, end)
        return bool(cuts_word) and len(fragment) < _SHORTEST_INSIDE_WORD


def _escaped_forms(secret: str) -> set[str]:
    """Return a secret as JSON, Go, Python, YAML, shells and URLs write it."""
    in_json = json.dumps(secret, ensure_ascii=False)[1:-1]
    return {
        secret,
        in_json,
        in_json.translate(_GO_ESCAPES),
        json.dumps(secret)[1:-1],
        repr(secret)[1:-1],
        secret.replace("'", "''"),
        secret.replace("'", "'\"'\"'"),
        quote(secret, errors="replace"),
        quote(secret, safe="", errors="replace"),
        quote_plus(secret, errors="replace"),
    }


def _decoded(digits: str) -> str:
    """Decode Base64 from each of four offsets, because its beginning may be missing."""
    standard = digits.replace("-", "+").replace("_", "/")
    tails = (standard[offset:] for offset in range(4))
    padded = (tail + "A" * (-len(tail) % 4) for tail in tails)
    return b"\xff".join(map(base64.b64decode, padded)).decode(errors="replace")


def _windows(text: str, length: int) -> Iterator[str]:
    return (text[start : start + length] for start in range(len(text) - length + 1))
