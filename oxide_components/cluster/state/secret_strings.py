"""Splits the values of a stack into the strings that a message could quote."""

import base64
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final
from urllib.parse import unquote

from oxide_components.common.formats import go_yaml

_DEEPEST: Final = 5
"""For example, Base64 in a manifest in a patch in a setting that is one string."""

_ASSIGNED: Final = re.compile(r"""(?<=\w=)["']?([^\s"'&;,]++)|://[^\s:/@]*+:([^\s/@]++)@""")
"""The value of a variable or flag, or the password in a URL."""
_CREDENTIAL: Final = re.compile(
    r"""(?:pass(?:word|wd|phrase)|token|secret|auth|(?:access|api|auth|client|secret)[_-]?key)"""
    r"""["']?(?:: |=)["']?([^\s"',]++)""",
    re.IGNORECASE,
)
_MAP: Final = re.compile(
    r"(?:labels|annotations|taints|selector|env|variables|args|sysctls|sysfs|config|mirrors"
    r"|(?<!meta)data)$",
    re.IGNORECASE,
)
"""The fields in which users choose the keys."""
_FIELDS_IN_MAPS: Final = frozenset(
    {"name", "namespace", "value", "valueFrom", "effect", "matchLabels", "matchExpressions"}
)
"""Kubernetes has its own fields under some of those names, such as a container's `env`."""
_LONG_WORD: Final = re.compile(r"[A-Za-z0-9+/]{24,}={0,2}")


def parts_of(text: str, depth: int = _DEEPEST) -> Iterator[str]:
    """Yield a string, and the values, chosen keys, lines and decoded Base64 in it."""
    yield text
    if not depth:
        return
    for part in set(_direct_parts(text)) - {text}:
        yield from parts_of(part, depth - 1)


def credentials_in(line: str) -> list[str]:
    """Return the values that have the name of a credential, or look like a key."""
    return [*_CREDENTIAL.findall(line), *random_words(line)]


def random_words(text: str) -> list[str]:
    """
    Return the words that look like generated keys.

    Digests and schematic IDs do not count, because they have no capital letters.
    """
    words = _LONG_WORD.findall(text)
    return [word for word in words if re.search("[A-Z]", word) and re.search("[0-9]", word)]


def _direct_parts(text: str) -> list[str]:
    if ":" in text and len(scalars := list(go_yaml.scalars(text))) > 1:
        return [node.value for path, node, is_key in scalars if _is_chosen(path, is_key=is_key)]
    if len(lines := text.splitlines()) > 1:
        return [line.strip() for line in lines]
    with suppress(ValueError):
        decoded = base64.b64decode(text, validate=True).decode()
        # A line of a certificate can decode to control characters around a word such as "talos".
        return [decoded] if "".join(decoded.split()).isprintable() else []
    assigned = [value or password for value, password in _ASSIGNED.findall(text)]
    return [*assigned, *map(unquote, assigned), *re.findall(r"\S{12,}", text)]


def _is_chosen(path: tuple[str, ...], *, is_key: bool) -> bool:
    """Whether a YAML scalar is the user's, and not the name of a field or a type."""
    if is_key and path[-1] in _FIELDS_IN_MAPS:
        return False
    if is_key:
        return not path[-1].isalpha() or bool(_MAP.search(".".join(path[:-1])))
    return path not in (("apiVersion",), ("kind",))
