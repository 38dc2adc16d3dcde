"""Defines Oxide's user-facing errors, and the problems of settings that they list."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Literal, Self
lazy from datetime import datetime

from oxide_components.messages.config_commands import is_within, remove_command, set_command
from oxide_components.messages.own_command import spelled
from oxide_components.messages.redaction import without_credentials

Form = Literal["stack", "schema", "cluster", "composed", "pool"] | list[str]
"""
How the settings are given: in the stack's config, in another language, or in Python as arguments
of a `Cluster`, of composed components, or of a `WorkerPool` with `join`. A list means the stack's
config, with `overrides` at these paths.
"""

MIGRATION: Final = (
    "If the stack has the standalone components of Oxide 0.14 or older, first follow their "
    "migration steps in CHANGELOG.md"
)

_HUMP = re.compile(r"(?<=[a-z0-9])([A-Z])")
_OWN_NAMES = re.compile(
    r"^.*?(?= |(?:^|\.)(?:labels|annotations|values)\b|(?<=hetznerLabels)|(?<=extraArgs)|$)"
)
"""
Matches the beginning of a setting's path, as far as it consists of names that Oxide defines.

The match ends before label and annotation keys, Helm values, and paths inside a Talos patch. For
example, it matches `workerPools[0]` in `workerPools[0].labels.myLabel`.
"""


def reads_stack(form: Form) -> bool:
    return form == "stack" or isinstance(form, list)


def is_argument(path: str, form: Form) -> bool:
    """Return whether the value at `path` comes from the program, and not from the stack."""
    if isinstance(form, list):
        return any(is_within(path, overridden) for overridden in form)
    return form != "stack"


def listed(names: Sequence[str], most: int = 5, before_count: str = ", ") -> str:
    """Join the first `most` names for a message, followed by the count of the remaining ones."""
    more = f"{before_count}{len(names) - most} more" if len(names) > most else ""
    return ", ".join(names[:most]) + more


def counted(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def utc_time(time: datetime) -> str:
    """Format a time that is in UTC for a message."""
    return f"{time:%Y-%m-%d %H:%M} UTC"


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
        statement = f"{self.value} {self.reason}" if self.value else self.reason
        fix = f"; {spelled(self.fix)}" if self.fix else ""
        line = f"{self.namespace or namespace}:{setting}: {statement}{fix}{command}"
        return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in line)


def snake_case(path: str) -> str:
    """Convert the names that Oxide defines in a setting's path to those of Python arguments."""
    return _OWN_NAMES.sub(lambda own: _HUMP.sub(r"_\1", own[0]).lower(), path, count=1)


def refuse(title: str, problems: Iterable[Problem]) -> None:
    """
    Raise one ConfigError that lists the problems of a component's arguments, if there are any.

    Warnings are ignored. `title` names the component at the start of each line.
    """
    lines = [problem.as_argument().text(title) for problem in problems if not problem.is_warning]
    if lines:
        raise ConfigError(dict.fromkeys(lines))
