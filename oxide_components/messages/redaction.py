"""Formats values and the errors of Talos for messages, without their secrets."""

import json
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Any

lazy import yaml

_PLAIN_TEXT = re.compile(r"[\w./:@=,+-]+")
_SHOWN_LENGTH = 80
_SEARCHED_LENGTH = 8000
"""
The number of leading characters of a value that `show` searches for credentials. The search happens
before the value is shortened for the message.
"""

_CREDENTIAL = re.compile(r"\b(?![0-9a-f]{64})[A-Za-z0-9]{64}\b|(?i:AGE-SECRET-KEY-1\w*)")
"""Matches Hetzner tokens and private age keys, which users may paste into the wrong setting."""

_UNKNOWN_KEYS = re.compile(r"(?<=unknown keys found) during decoding:")
_QUOTED_VALUE = re.compile(r"(!!\w+) `.*?`(?= into | as a |$)", re.DOTALL)
_QUOTED = re.compile(r""""(?:[^"\\]|\\.)*"|(?<!\w)'[^']*'|`[^`]*`""")
_WORD = re.compile(r"""[^\s"'`()\[\],;:]{4,}""")
_UNPARSED_URL = re.compile(r'''(?<=parse )"((?:[^"\\]|\\.)*)"''')
_URL_CREDENTIALS = re.compile(r"(?<!\S)((?>\S*?://))\S+(?=@(?!sha256:))")
_URL_QUERY = re.compile(r"""(://[^\s?]{1,2000}+\?)[^\s"#]+""")

SECRET_TEXT = "[secret]"
"""The placeholder that messages show instead of a secret value."""


def show(value: object) -> str:
    """Format a value for a message: on one line, quoted if needed, truncated and redacted."""
    if isinstance(value, str) and (value == SECRET_TEXT or _PLAIN_TEXT.fullmatch(value)):
        text = value
    else:
        try:
            text = json.dumps(value, ensure_ascii=False, default=str)
        except TypeError, ValueError, RecursionError:
            # YAML allows values that JSON does not, such as date keys and recursive lists.
            text = repr(value)
    text = without_credentials(text[:_SEARCHED_LENGTH])
    return text if len(text) <= _SHOWN_LENGTH else text[: _SHOWN_LENGTH - 3] + "..."


def without_credentials(text: str) -> str:
    """Redact Hetzner tokens, private age keys, and the user, password and query of URLs."""
    text = _URL_CREDENTIALS.sub(rf"\1{SECRET_TEXT}", _CREDENTIAL.sub(SECRET_TEXT, text))
    return _URL_QUERY.sub(rf"\1{SECRET_TEXT}", text)


def redacted(text: str, values: Collection[str]) -> str:
    """
    Replace the secret `values`, and fragments of them, with `[secret]` in the message `text`.

    Fragments are replaced because Go programs, such as Talos, may print only a part of a value,
    often in quotes. An unquoted fragment that consists only of letters is kept, because it looks
    like an ordinary word of the message.
    """

    def is_part(part: str) -> bool:
        return bool(part) and any(part in value for value in values)

    def quoted(match: re.Match[str]) -> str:
        parts = re.split(r"\\.", match[0][1:-1].removesuffix("..."))
        return SECRET_TEXT if is_part(max(parts, key=len)) else match[0]

    def word(match: re.Match[str]) -> str:
        return SECRET_TEXT if not match[0].isalpha() and is_part(match[0]) else match[0]

    text = _QUOTED.sub(quoted, text)
    lines = {line.strip() for value in values for line in value.splitlines()}
    for line in sorted((line for line in lines if len(line) > 3), key=len, reverse=True):
        if line in text:
            text = re.sub(rf"(?<!\w){re.escape(line)}(?!\w)", SECRET_TEXT, text)
    return _WORD.sub(word, text)


def without_values(text: str, values: Collection[str] = ()) -> str:
    """
    Reduce a Talos error about a machine config to one line that shows keys but no values.

    Pass the machine config's values (see `go_yaml.values`) as `values` if they are known.
    Otherwise, this function can only recognize the values that Talos' YAML decoder quotes in its
    error.
    """
    message = _UNKNOWN_KEYS.split(text.partition("diff:")[0], maxsplit=1)[0]
    message = _QUOTED_VALUE.sub(rf"\1 {SECRET_TEXT}", message)
    message = without_credentials(redacted(message, [*values, *_UNPARSED_URL.findall(message)]))
    line = " ".join(message.split())
    # Hide the name of a key that has no value. YAML splits an unquoted secret at a comma, so the
    # "key" may be the second half of a secret.
    keys = {
        ".".join(path if value is not None else (*path[:-1], SECRET_TEXT))
        for path, value in unknown_keys(text)
    }
    return f"{line}: {', '.join(sorted(keys))}" if keys else line


def on_one_line(text: str) -> str:
    """Reduce a Talos error about a machine config without secrets to one line."""
    line = " ".join(without_credentials(_UNKNOWN_KEYS.split(text, maxsplit=1)[0]).split())
    keys = {".".join(path) for path, _ in unknown_keys(text)}
    return f"{line}: {', '.join(sorted(keys))}" if keys else line


def unknown_keys(text: str) -> list[tuple[tuple[str, ...], Any]]:
    """Return the path and value of each key that a Talos error lists as unknown."""
    _, *quoted = _UNKNOWN_KEYS.split(text.partition("diff:")[0], maxsplit=1)
    # The error quotes the unknown keys as YAML. That YAML cannot be parsed if other text follows
    # it.
    with suppress(yaml.YAMLError, ValueError):
        if quoted and isinstance(config := yaml.safe_load(quoted[0]), dict) and config:
            return list(_leaves(config, ()))
    return []


def _leaves(value: Any, above: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], Any]]:
    if isinstance(value, dict) and value:
        for key, entry in value.items():
            yield from _leaves(entry, (*above, str(key)))
    elif isinstance(value, list) and any(isinstance(entry, dict) for entry in value):
        for entry in value:
            yield from _leaves(entry, above)
    else:
        yield above, value
