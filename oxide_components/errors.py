"""Defines Oxide's user-facing errors, and formats values in messages without leaking secrets."""

import json
import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, Final, Literal, Self

from .own_command import spelled

Form = Literal["stack", "schema", "cluster", "composed", "pool"]
"""
How the settings are given: in the stack's config, in another language, or in Python as arguments
of a `Cluster`, of composed components, or of a `WorkerPool` with `join`.
"""

_PLAIN_TEXT = re.compile(r"[\w./:@=,+-]+")
_SHOWN_LENGTH = 80
_SEARCHED_LENGTH = 8000
"""
The number of leading characters of a value that `show` searches for credentials. The search happens
before the value is shortened for the message.
"""

_CREDENTIAL = re.compile(r"\b(?![0-9a-f]{64})[A-Za-z0-9]{64}\b|(?i:AGE-SECRET-KEY-1\w*)")
"""Matches Hetzner tokens and private age keys, which users may paste into the wrong setting."""

_KEY = re.compile(r"[a-z_][a-z0-9_-]*", re.IGNORECASE)
_HUMP = re.compile(r"(?<=[a-z0-9])([A-Z])")
_OWN_NAMES = re.compile(r"^.*?(?= |\.(?:labels|annotations|values)\b|(?<=hetznerLabels)|$)")
"""
Matches the beginning of a setting's path, as far as it consists of names that Oxide defines.

The match ends before label and annotation keys, Helm values, and paths inside a Talos patch. For
example, it matches `workerPools[0]` in `workerPools[0].labels.myLabel`.
"""

_UNKNOWN_KEYS = re.compile(r"(?<=unknown keys found) during decoding:")
_QUOTED_VALUE = re.compile(r"(!!\w+) `.*?`(?= into | as a |$)", re.DOTALL)
_QUOTED = re.compile(r""""(?:[^"\\]|\\.)*"|(?<!\w)'[^']*'|`[^`]*`""")
_WORD = re.compile(r"""[^\s"'`()\[\],;:]{4,}""")
_UNPARSED_URL = re.compile(r'''(?<=parse )"((?:[^"\\]|\\.)*)"''')
_URL_CREDENTIALS = re.compile(r"(?<!\S)((?>\S*?://))\S+(?=@(?!sha256:))")
_URL_QUERY = re.compile(r"""(://[^\s?]{1,2000}+\?)[^\s"#]+""")

SECRET_TEXT = "[secret]"
"""The placeholder that messages show instead of a secret value."""


def listed(names: Sequence[str], most: int = 5, before_count: str = ", ") -> str:
    """Join the first `most` names for a message, followed by the count of the remaining ones."""
    more = f"{before_count}{len(names) - most} more" if len(names) > most else ""
    return ", ".join(names[:most]) + more


def counted(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


class OxideError(Exception):
    """An error with a user-facing message, shown without a traceback."""


class UntouchedError(OxideError):
    """
    An operation was aborted before it changed anything, so the Pulumi state is still accurate.
    """


class ConfigError(OxideError):
    """
    All problems of a stack's configuration, reported together.

    `str()` returns a header line followed by one line per problem.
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
"""The path of a setting, and the value that fixes it."""

MAPPING_WITH_KEYS: Final = "a mapping with the keys"
"""Precedes a list of keys, which `settings.argument_messages` spells as arguments."""

Level = Literal["refused", "refused if new", "warned of", "needs attention"]
"""The kind of a problem, for `settings.policy`. "refused" means that this run cannot work."""

ONLY_NEW: Final = "refused if new"
"""The value fails or does lasting harm, but a cluster may already run with it."""
WARNING: Final = "warned of"
"""The value is probably a mistake, or turns off a protection. Shown until it has been applied."""
ATTENTION: Final = "needs attention"
"""Matters although no setting has changed, such as a retired server type. Shown in every run."""


class Position(str):
    """A `Problem.value` that points into a patch without quoting it, such as "the key"."""


class LinePosition(Position):
    @classmethod
    def of(cls, number: int) -> Self:
        return cls(f"line {number}")


@dataclass(frozen=True)
class Problem:
    """A validation error or warning for one setting."""

    setting: str
    """Key of the setting and the path inside it, for example `workerPools[0].count`."""
    value: str
    """The offending value as it appears in the message."""
    reason: str
    """The reason, as a phrase that follows the value, such as "is not a valid CIDR"."""
    fix: str = "remove it"
    """The fix, as an instruction to the user."""
    correction: Correction | None = None
    """
    The setting and value that fix the problem. If set, the message ends with the
    `pulumi config set` command for them.
    """
    level: Level = "refused"
    remove: str = ""
    """
    A setting that the user must remove before applying `correction`, or "" if there is none. For
    example, Pulumi cannot set a key inside a setting whose current value is `true`.
    """
    namespace: str = ""
    """The config namespace of the key, if it differs from that of the cluster's settings."""
    is_erasable: bool = False
    """
    Whether running `pulumi config set` for any setting would hide this problem without fixing it.

    That command rewrites the whole stack file. For example, it turns an unquoted `1.20` into `1.2`,
    and Oxide can then no longer detect the mistake.
    """
    replacement: str = ""
    """
    A corrected value to show at the end of the message, in place of a `pulumi config set` command.
    It is not shown if the setting is a secret.
    """
    evidence: str = field(default="", repr=False)
    """The value whose change makes the problem new, if `value` hides it. It is never shown."""
    running_fix: str = ""
    """The fix for a running cluster, if `setting` is permanent or `fix` changes one that is."""
    blocks: tuple[str, ...] = field(default=(), repr=False)
    """The `settings.needs` that cannot be met. If one of them is new, a warning is an error."""
    fix_without_keys: str = ""
    """Set this if `setting` or `fix` has keys that the user chose, which may be secret."""

    @property
    def is_warning(self) -> bool:
        return self.level in (WARNING, ATTENTION)

    def as_argument(self, *, in_python: bool = True) -> Self:
        """
        Return a copy of this problem that refers to a component's argument instead of a stack
        setting.

        The copy suggests no `pulumi config set` command. If `in_python` is true, the setting's name
        is converted to snake_case.
        """
        name = snake_case(self.setting) if in_python else self.setting
        return replace(self, setting=name, correction=None)

    def text(self, namespace: str = "oxide") -> str:
        """Format the problem as one line, with the key prefixed by the config namespace."""
        first = f"{remove_command(self.remove)}, then " if self.remove else ""
        command = f": {first}{set_command(*self.correction)}" if self.correction else ""
        command = command or (self.replacement and f": {self.replacement}")
        # Omit the command if it has unprintable characters or credentials. Once these are escaped
        # or redacted, the command would set the wrong value.
        raw = " ".join([command, *(self.correction or ())])
        if not raw.isprintable() or without_credentials(raw) != raw:
            command = ""
        setting = without_credentials(self.setting)
        line = (
            f"{self.namespace or namespace}:{setting}: {self.value} {self.reason}; "
            f"{spelled(self.fix)}{command}"
        )
        return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in line)


def snake_case(path: str) -> str:
    """Convert the names that Oxide defines in a setting's path to those of Python arguments."""
    return _OWN_NAMES.sub(lambda own: _HUMP.sub(r"_\1", own[0]).lower(), path)


def inside(path: str, key: str) -> str:
    """Append a key to a config path, quoted as `pulumi config --path` requires."""
    if not _KEY.fullmatch(key):
        # Pulumi's path syntax escapes only double quotes.
        escaped = key.replace('"', r"\"")
        return f'{path}["{escaped}"]'
    return f"{path}.{key}" if path else key


def set_command(
    path: str, value: str | None = None, *, secret: bool = False, file: str | None = None
) -> str:
    """
    Return the `pulumi config set` command for a setting, in backticks.

    Without a `value`, the command reads it from `file` or prompts for it.
    """
    words = ["--secret"] * secret + _as_words(path)
    if value is not None:
        words += ["--"] * (value.startswith("-") and "--" not in words) + [_shell_word(value)]
    if file is not None:
        words += ["<", shlex.quote(file)]
    return f"`pulumi config set {' '.join(words)}`"


def _shell_word(value: str) -> str:
    """Quote a value for a command on one line, with the escapes of bash and zsh if it needs any."""
    if value.isprintable():
        return shlex.quote(value)
    return f"$'{''.join(map(_shell_escape, value))}'"


def _shell_escape(character: str) -> str:
    if character == "\n":
        return r"\n"
    if character.isprintable() and character not in "\\'`!":
        return character
    return "".join(rf"\x{byte:02x}" for byte in character.encode(errors="replace"))


def remove_command(path: str, *, whole: bool = False) -> str:
    """
    Return the `pulumi config rm` command for a setting, in backticks.

    Set `whole` if `path` is one top-level key whose name contains dots or brackets. The command
    then has no `--path` flag.
    """
    return f"`pulumi config rm {' '.join(_as_words(path, whole=whole))}`"


def _as_words(path: str, *, whole: bool = False) -> list[str]:
    """
    Return the shell-quoted arguments that name a setting in a `pulumi config` command, including
    `--path` if it is needed. `path` may be arbitrary user input.
    """
    word, end_of_options = shlex.quote(path), ["--"] * path.startswith("-")
    # Without --path, Pulumi treats dots and brackets as part of the key.
    if whole or not re.search(r"[.\[]", path):
        return [*end_of_options, word]
    return ["--path", *end_of_options, f"'{word}'" if word == path else word]


def show(value: object) -> str:
    """Format a value for a message: on one line, quoted if needed, truncated and redacted."""
    if isinstance(value, str) and (value == SECRET_TEXT or _PLAIN_TEXT.fullmatch(value)):
        text = value
    else:
        try:
            text = json.dumps(value, ensure_ascii=False, default=str)
        except (TypeError, ValueError, RecursionError):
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
    for line in sorted((one for one in lines if len(one) > 3), key=len, reverse=True):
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
    # `oxide --version` imports this module, and should not wait for YAML.
    import yaml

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


def refuse(title: str, problems: Iterable[Problem]) -> None:
    """
    Raise one ConfigError that lists the problems of a component's arguments, if there are any.

    Warnings are ignored. `title` names the component at the start of each line.
    """
    lines = [one.as_argument().text(title) for one in problems if not one.is_warning]
    if lines:
        raise ConfigError(dict.fromkeys(lines))
