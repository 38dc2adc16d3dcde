"""
Finds known secrets in text, also if they are escaped, wrapped, truncated or in Base64.

Comparisons ignore whitespace and backslashes, so wrapping and repeated quoting change nothing.
Each position of the text takes a bounded number of lookups, however many secrets there are.
"""

import base64
import json
import re
from collections.abc import Iterable, Iterator
from typing import Final
from urllib.parse import quote, quote_plus

from oxide_components.errors import SECRET_TEXT

from .public_values import NAME, WORD, PublicValues

_SHORTEST: Final = 4
_SHORTEST_INSIDE_WORD: Final = 8
_FRAGMENT: Final = 12
"""The length from which a part of a secret is recognized."""
_LONG: Final = 64
"""The length from which a part of a secret is masked even if all its words are ordinary."""

_COMPARED: Final = re.compile(r"[^\s\\\x00-\x1f]")
_INSIDE_WORD: Final = re.compile(r"(?<=[^\W_])(?<!\\[nrt])(?<!%[0-9A-F]{2})[^\W_]")
_BASE64: Final = re.compile(
    # A long line can continue in the next one.
    r"(?:[\w+/-]{60,}+(?:\s++|\\++n)(?=[\w+/-]*[A-Z=]))*[\w+/-]++={0,2}",
    re.ASCII,
)
_LINE_BREAK_OR_PADDING: Final = re.compile(r"\s|\\+n|=")
_GO_ESCAPES: Final = {ord(character): rf"\u{ord(character):04x}" for character in "<>&"}

_Span = tuple[int, int]


class SecretMask:
    def __init__(self) -> None:
        self._public = PublicValues()
        self._fragments: set[str] = set()
        self._short_secrets: set[str] = set()
        """Each with single spaces, and without any."""
        self._lengths: dict[str, set[int]] = {}
        """The numbers of compared characters in the short secrets, by their first characters."""

    def allow(self, public_values: Iterable[str]) -> None:
        self._public.add(public_values)

    def hide(self, secrets: Iterable[str]) -> None:
        for secret in secrets:
            if len(secret.strip()) >= _SHORTEST and secret.strip() not in self._public:
                for form in _escaped_forms(secret.strip()):
                    self._index(form)

    def masked(self, text: str) -> str:
        parts = []
        position = 0
        for start, end in _merged(self._spans(text)):
            parts += [text[position:start], SECRET_TEXT]
            position = end
        return "".join([*parts, text[position:]])

    def _index(self, secret: str) -> None:
        compared = "".join(_COMPARED.findall(secret))
        self._fragments.update(_windows(compared, _FRAGMENT))
        if len(compared) < _LONG:
            self._short_secrets |= {_with_single_spaces(secret), compared}
            self._lengths.setdefault(compared[:_SHORTEST], set()).add(len(compared))

    def _spans(self, text: str, layers: int = 2) -> Iterator[_Span]:
        """
        Yield the positions of the secrets in a string.

        A registry's password has two `layers` of Base64 in a Secret.
        """
        yield from self._plain_spans(text)
        for match in _BASE64.finditer(text) if layers else ():
            digits = _LINE_BREAK_OR_PADDING.sub("", match[0])
            if len(digits) > _SHORTEST and any(self._spans(_decoded(digits), layers - 1)):
                yield match.span()

    def _plain_spans(self, text: str) -> Iterator[_Span]:
        positions = [match.start() for match in _COMPARED.finditer(text)]
        compared = "".join(text[position] for position in positions)
        for first, after in self._candidates(compared):
            start = positions[first]
            end = positions[after - 1] + 1
            if self._is_secret(text, start, end) and not self._is_public(text, start, end):
                yield start, end

    def _candidates(self, compared: str) -> Iterator[_Span]:
        for start, beginning in enumerate(_windows(compared, _SHORTEST)):
            for length in self._lengths.get(beginning, ()):
                if compared[start : start + length] in self._short_secrets:
                    yield start, min(start + length, len(compared))
        windows = enumerate(_windows(compared, _FRAGMENT))
        yield from _merged(
            (start, start + _FRAGMENT) for start, window in windows if window in self._fragments
        )

    def _is_secret(self, text: str, start: int, end: int) -> bool:
        """Whether a match is more than a coincidence."""
        match = text[start:end]
        length = len(_COMPARED.findall(match))
        cuts_first_word = _INSIDE_WORD.match(text, start)
        cuts_last_word = _INSIDE_WORD.match(text, end)
        if length < _SHORTEST_INSIDE_WORD and (cuts_first_word or cuts_last_word):
            return False
        if length >= _LONG or _with_single_spaces(match) in self._short_secrets:
            return True
        return any(
            word[0] not in self._public
            for word in _around(WORD, text, start, end)
            if min(word.end(), end) - max(word.start(), start) >= min(len(word[0]), _SHORTEST)
        )

    def _is_public(self, text: str, start: int, end: int) -> bool:
        """Whether a match is a public value, or a part of a public name."""
        return text[start:end] in self._public or any(
            name.start() <= start and end <= name.end() and name[0] in self._public
            for name in _around(NAME, text, start, end)
        )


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


def _with_single_spaces(text: str) -> str:
    return " ".join(text.replace("\\", "").split())


def _windows(text: str, length: int) -> Iterator[str]:
    return (text[start : start + length] for start in range(len(text) - length + 1))


def _around(pattern: re.Pattern[str], text: str, start: int, end: int) -> Iterator[re.Match[str]]:
    return pattern.finditer(text, max(start - _LONG, 0), end + _LONG)


def _merged(spans: Iterable[_Span]) -> list[_Span]:
    merged: list[_Span] = []
    for start, end in sorted(spans):
        if merged and start <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(merged[-1][1], end)
        else:
            merged.append((start, end))
    return merged
