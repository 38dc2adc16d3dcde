"""Errors that Oxide shows to people: what is wrong, why, and the fix."""

import json
import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final, Literal, Self

import yaml

_PLAIN_TEXT = re.compile(r"[\w./:@=,+-]+")
_SHOWN_LENGTH = 80
_SEARCHED_LENGTH = 8000
"""Characters of a value that are searched for credentials that begin in its shown part."""

_CREDENTIAL = re.compile(r"\b(?![0-9a-f]{64})[A-Za-z0-9]{64}\b|(?i:AGE-SECRET-KEY-1\w*)")
"""Tokens of Hetzner and private keys of age, which people paste into the wrong place."""

_KEY = re.compile(r"[a-z_][a-z0-9_-]*", re.IGNORECASE)
_HUMP = re.compile(r"(?<=[a-z0-9])([A-Z])")
_OWN_NAMES = re.compile(r"^.*?(?= |\.(?:labels|annotations|values)\b|$)")
"""What of a path Oxide has named. The rest are names of the user's, of Talos or of a chart."""

_UNKNOWN_KEYS = re.compile(r"(?<=unknown keys found) during decoding:")
_QUOTED_VALUE = re.compile(r"(!!\w+) `.*?`(?= into | as a |$)", re.DOTALL)
_QUOTED = re.compile(r""""(?:[^"\\]|\\.)*"|(?<!\w)'[^']*'|`[^`]*`""")
_WORD = re.compile(r"""[^\s"'`()\[\],;:]{4,}""")
_UNPARSED_URL = re.compile(r'''(?<=parse )"((?:[^"\\]|\\.)*)"''')
_URL_CREDENTIALS = re.compile(r"(?<=://)\S+(?=@(?!sha256:))")
_URL_QUERY = re.compile(r"""(://[^\s?]{1,2000}\?)[^\s"#]+""")

SECRET_TEXT = "[secret]"
"""What a message shows in place of a value that is stored encrypted."""


def listed(names: Sequence[str], most: int = 5, before_count: str = ", ") -> str:
    """The first few names for a message, and how many more there are."""
    more = f"{before_count}{len(names) - most} more" if len(names) > most else ""
    return ", ".join(names[:most]) + more


class OxideError(Exception):
    """An error whose text is meant for the user and needs no traceback."""


class UntouchedError(OxideError):
    """A change that was given up before anything was touched: whatever is recorded of the cluster stays true."""


class ConfigError(OxideError):
    """Everything that is wrong with a stack's configuration, reported at once.

    `str()` is one header line followed by one line per problem.
    """

    problems: tuple[str, ...]
    """One line per problem: setting, value, reason and fix."""

    def __init__(self, problems: Iterable[str]) -> None:
        self.problems = tuple(problems)
        super().__init__(self.problems)

    def __str__(self) -> str:
        count = len(self.problems)
        noun = "problem" if count == 1 else "problems"
        return "\n  ".join((f"The configuration has {count} {noun}:", *self.problems))


Correction = tuple[str, str]
"""A setting, and the one value that puts it right."""

Level = Literal["refused", "refused in new clusters", "warned of"]
"""What becomes of a setting with a problem. Clusters that exist may have got theirs before it was refused, and are warned."""

ONLY_NEW: Final = "refused in new clusters"
WARNING: Final = "warned of"


@dataclass(frozen=True)
class Problem:
    """What is wrong with one setting, or deserves attention."""

    setting: str
    """Key of the setting and the path inside it, for example `workerPools[0].count`."""
    value: str
    """The offending value as it appears in the message."""
    reason: str
    """What is wrong, as the rest of a sentence that begins with the value."""
    fix: str = "remove it"
    """What to do instead, as an instruction."""
    correction: Correction | None = None
    """Where there is one, the text ends with the whole command."""
    level: Level = "refused"
    remove: str = ""
    """Setting to remove first, because Pulumi sets nothing below a single value."""
    namespace: str = ""
    """Prefix of the key, where it is not that of the cluster's settings."""
    is_erasable: bool = False
    """Whether any `pulumi config set` removes the evidence from the stack file."""
    replacement: str = ""
    """The corrected value, which follows the fix. It is left out for a secret setting."""

    def as_argument(self, *, in_python: bool = True) -> Self:
        """The same about the argument of a program, which no command sets."""
        name = _OWN_NAMES.sub(lambda own: _HUMP.sub(r"_\1", own[0]).lower(), self.setting)
        return replace(self, setting=name if in_python else self.setting, correction=None)

    def text(self, namespace: str = "oxide") -> str:
        """The line that is shown, under the project's configuration namespace."""
        first = f"{remove_command(self.remove)}, then " if self.remove else ""
        command = f": {first}{set_command(*self.correction)}" if self.correction else ""
        command = command or (self.replacement and f": {self.replacement}")
        # With escapes or placeholders in it, the command would set something else.
        if not command.isprintable() or without_credentials(command) != command:
            command = ""
        setting = without_credentials(self.setting)
        line = f"{self.namespace or namespace}:{setting}: {self.value} {self.reason}; {self.fix}{command}"
        return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in line)


def inside(path: str, key: str) -> str:
    """The path of an entry, as `pulumi config --path` takes it."""
    if not _KEY.fullmatch(key):
        # Pulumi's paths have no other escape.
        escaped = key.replace('"', r"\"")
        return f'{path}["{escaped}"]'
    return f"{path}.{key}" if path else key


def set_command(
    path: str, value: str | None = None, *, secret: bool = False, file: str | None = None
) -> str:
    """The whole command that sets a value. Without one, Pulumi reads it from `file`, or asks."""
    words = ["--secret"] * secret + _as_words(path)
    if value is not None:
        words += ["--"] * (value.startswith("-") and "--" not in words) + [shlex.quote(value)]
    if file is not None:
        words += ["<", shlex.quote(file)]
    return f"`pulumi config set {' '.join(words)}`"


def remove_command(path: str, *, whole: bool = False) -> str:
    """The whole command that removes a setting; `whole` is for a key that has dots in its name."""
    return f"`pulumi config rm {' '.join(_as_words(path, whole=whole))}`"


def _as_words(path: str, *, whole: bool = False) -> list[str]:
    """A setting as arguments of a shell command. It may contain any key that a user has typed."""
    word, end_of_options = shlex.quote(path), ["--"] * path.startswith("-")
    # Without --path Pulumi takes dots and brackets for a part of the name.
    if whole or not re.search(r"[.\[]", path):
        return [*end_of_options, word]
    return ["--path", *end_of_options, f"'{word}'" if word == path else word]


def show(value: object) -> str:
    """A value as it appears in a message: one line, quoted where that avoids doubt, bounded in length, and without credentials."""
    if isinstance(value, str) and (value == SECRET_TEXT or _PLAIN_TEXT.fullmatch(value)):
        text = value
    else:
        try:
            text = json.dumps(value, ensure_ascii=False, default=str)
        except (TypeError, ValueError, RecursionError):
            # YAML can build what JSON cannot: mappings with dates as keys, lists that contain themselves.
            text = repr(value)
    text = without_credentials(text[:_SEARCHED_LENGTH])
    return text if len(text) <= _SHOWN_LENGTH else text[: _SHOWN_LENGTH - 3] + "..."


def without_credentials(text: str) -> str:
    """The text without Hetzner tokens, age keys, and the user, password and query of URLs."""
    text = _URL_CREDENTIALS.sub(SECRET_TEXT, _CREDENTIAL.sub(SECRET_TEXT, text))
    return _URL_QUERY.sub(rf"\1{SECRET_TEXT}", text)


def redacted(text: str, values: Collection[str]) -> str:
    """
    The text with `[secret]` in place of these values and of their parts.

    Go programs print a value whole, or a part of it, often in quotes. Outside of quotes, a part
    that consists of letters alone is left: it cannot be told from a word of the message.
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
    for line in sorted((one for one in lines if len(one) > 3), key=len, reverse=True):
        if line in text:
            text = re.sub(rf"(?<!\w){re.escape(line)}(?!\w)", SECRET_TEXT, text)
    return _WORD.sub(word, text)


def without_values(text: str, values: Collection[str] = ()) -> str:
    """
    Talos' message about a machine config as one line, with keys but without values.

    Pass the `values` of the config (`go_yaml.values`) where they are known. Without them, only the
    forms in which Talos' decoder quotes a value are recognized.
    """
    said = _UNKNOWN_KEYS.split(text.partition("diff:")[0], maxsplit=1)[0]
    said = _QUOTED_VALUE.sub(rf"\1 {SECRET_TEXT}", said)
    said = without_credentials(redacted(said, [*values, *_UNPARSED_URL.findall(said)]))
    line = " ".join(said.split())
    # A key without a value may be the rest of a value, after a comma without quotes.
    keys = {
        ".".join(path if value is not None else (*path[:-1], SECRET_TEXT))
        for path, value in unknown_keys(text)
    }
    return f"{line}: {', '.join(sorted(keys))}" if keys else line


def unknown_keys(text: str) -> list[tuple[tuple[str, ...], Any]]:
    """Path and value of each key that Talos' message lists as unknown."""
    _, *quoted = _UNKNOWN_KEYS.split(text.partition("diff:")[0], maxsplit=1)
    # Where other text follows the config, its beginning cannot be found.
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


def refuse(title: str, problems: Iterable[Problem]) -> None:
    """Raise ConfigError if something is wrong with the arguments of a component. Warnings do not count."""
    lines = [one.as_argument().text(title) for one in problems if one.level != WARNING]
    if lines:
        raise ConfigError(dict.fromkeys(lines))
