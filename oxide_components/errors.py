"""Errors that Oxide shows to people: what is wrong, why, and the fix."""

import json
import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final, Literal, Self

import yaml

_PLAIN_TEXT = re.compile(r"[\w./:@=,+-]+")
_SHOWN_LENGTH = 80

_CREDENTIAL = re.compile(r"\b(?![0-9a-f]{64})[A-Za-z0-9]{64}\b|(?i:AGE-SECRET-KEY-1\w*)")
"""Tokens of Hetzner and private keys of age, which people paste into the wrong place."""

_KEY = re.compile(r"[a-z_][a-z0-9_-]*", re.IGNORECASE)
_HUMP = re.compile(r"(?<=[a-z0-9])([A-Z])")
_OWN_NAMES = re.compile(r"^.*?(?= |\.(?:labels|annotations|values)\b|$)")
"""What of a path Oxide has named. The rest are names of the user's, of Talos or of a chart."""

_UNKNOWN_KEYS = re.compile(r"(?<=unknown keys found) during decoding:")
_QUOTED_VALUE = re.compile(r"(!!\w+) `[^`]*`")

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

    def as_argument(self, *, in_python: bool = True) -> Self:
        """The same about the argument of a program, which no command sets."""
        name = _OWN_NAMES.sub(lambda own: _HUMP.sub(r"_\1", own[0]).lower(), self.setting)
        return replace(self, setting=name if in_python else self.setting, correction=None)

    def text(self, namespace: str = "oxide") -> str:
        """The line that is shown, under the project's configuration namespace."""
        first = f"{remove_command(self.remove)}, then " if self.remove else ""
        command = f": {first}{set_command(*self.correction)}" if self.correction else ""
        line = f"{namespace}:{self.setting}: {self.value} {self.reason}; {self.fix}{command}"
        return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in line)


def inside(path: str, key: str) -> str:
    """The path of an entry, as `pulumi config --path` takes it."""
    if not _KEY.fullmatch(key):
        return f"{path}[{json.dumps(key, ensure_ascii=False)}]"
    return f"{path}.{key}" if path else key


def set_command(path: str, value: str | None = None, *, secret: bool = False) -> str:
    """The whole command that gives a setting a value. Without one, Pulumi asks for it."""
    words = ["--secret"] * secret + _as_words(path)
    if value is not None:
        words += ["--"] * value.startswith("-") + [shlex.quote(value)]
    return f"`pulumi config set {' '.join(words)}`"


def remove_command(path: str, *, whole: bool = False) -> str:
    """The whole command that removes a setting; `whole` is for a key that has dots in its name."""
    return f"`pulumi config rm {shlex.quote(path) if whole else ' '.join(_as_words(path))}`"


def _as_words(path: str) -> list[str]:
    # Without --path Pulumi takes dots and brackets for a part of the name.
    return ["--path", f"'{path}'"] if re.search(r"[.\[]", path) else [path]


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
    text = _CREDENTIAL.sub(SECRET_TEXT, text)
    return text if len(text) <= _SHOWN_LENGTH else text[: _SHOWN_LENGTH - 3] + "..."


def without_values(text: str) -> str:
    """What Talos says of a machine config, in one line: the keys that it names, and no value, which may be a secret."""
    said, *quoted = _UNKNOWN_KEYS.split(text.partition("diff:")[0], maxsplit=1)
    line = _QUOTED_VALUE.sub(rf"\1 {SECRET_TEXT}", " ".join(said.split()))
    # Where other text follows the config, its beginning cannot be found.
    with suppress(yaml.YAMLError):
        if quoted and isinstance(config := yaml.safe_load(quoted[0]), dict) and config:
            return f"{line}: {', '.join(sorted(set(_paths(config, ()))))}"
    return line


def _paths(value: Any, above: tuple[str, ...]) -> Iterator[str]:
    if isinstance(value, dict) and value:
        for key, entry in value.items():
            yield from _paths(entry, (*above, str(key)))
    elif isinstance(value, list) and any(isinstance(entry, dict) for entry in value):
        for entry in value:
            yield from _paths(entry, above)
    else:
        yield ".".join(above)


def refuse(title: str, problems: Iterable[Problem]) -> None:
    """Raise ConfigError if something is wrong with the arguments of a component. Warnings do not count."""
    lines = [one.as_argument().text(title) for one in problems if one.level != WARNING]
    if lines:
        raise ConfigError(dict.fromkeys(lines))
