"""Detects unquoted values that YAML parses as a different number, such as `1.20` or `010`."""

import re
from collections.abc import Iterator
from typing import Any, Final

from oxide_components.common.formats import go_yaml
from oxide_components.errors import ONLY_NEW, WARNING, Level, Problem
from oxide_components.messages.config_commands import inside
from oxide_components.messages.redaction import show
from oxide_components.settings.policy import never_failing
from oxide_components.settings.schema.declaration import NEVER_SHOWN, NUMBER, Setting

from .raw_values import date_error
from .stack_file import StackFile

_FILE_MODE: Final = re.compile(r"(?:permissions|mode) 0o?[0-7]+", re.IGNORECASE)
"""
Matches a key and value that set a file mode, such as `mode 0644`. There, the user intends YAML to
read the number as octal.
"""


def changed_number(path: str, value: Any, setting: Setting, file: StackFile) -> Problem | None:
    """
    Return a problem if YAML has read a setting's unquoted value as a different number than the user
    typed, such as 1.2 for `1.20`. Otherwise return None.
    """
    typed = _typed(path, value, file)
    if typed is None or NEVER_SHOWN in setting.notes:
        return None
    if setting.type is str and NUMBER not in setting.notes:
        # A float in a string setting is an error even for an existing cluster. No release of Oxide
        # has accepted one, so no cluster relies on it.
        return _problem(path, typed, "refused" if isinstance(value, float) else ONLY_NEW)
    if re.fullmatch("0+[1-7][0-7]+", typed):
        reason = f"is read as the octal number {value}"
        correction = path, typed.lstrip("0")
        fix = "remove the leading zero"
        return Problem(
            path, show(typed), reason, fix, correction=correction, level=ONLY_NEW, is_erasable=True
        )
    return None


@never_failing()
def changed_numbers(path: str, value: Any, file: StackFile) -> Iterator[Problem]:
    """
    Yield warnings for unquoted numbers and dates in Helm values or a patch whose text is changed by
    YAML parsing, such as `1.20`, which becomes 1.2.

    They are not errors, because the user may have meant a number and not a string.
    """
    if isinstance(value, dict):
        for key, entry in value.items():
            yield from changed_numbers(inside(path, str(key)), entry, file)
    elif isinstance(value, list):
        for index, entry in enumerate(value):
            yield from changed_numbers(f"{path}[{index}]", entry, file)
    elif (typed := _typed(path, value, file)) and not _FILE_MODE.search(f"{path} {typed}"):
        yield _problem(path, typed, WARNING)
    elif date := date_error(value):
        yield Problem(
            path,
            show(value),
            date.reason,
            date.fix,
            correction=(path, date.right) if date.right else None,
            level=WARNING,
            fix_without_keys=date.fix,
        )


def _typed(path: str, value: Any, file: StackFile) -> str | None:
    """Return a number as typed in the stack file if parsing changed its digits, otherwise None."""
    typed = file.numbers.get(path)
    # Check that `value` really came from this stack file. Compare with both the number and its
    # string form, because Pulumi passes top-level values as strings.
    if typed is None or value not in (go_yaml.load(typed), _as_read(typed)):
        return None
    return typed if typed != _as_read(typed) else None


def _as_read(typed: str) -> str:
    return str(go_yaml.load(typed)).removesuffix(".0")


def _problem(path: str, typed: str, level: Level) -> Problem:
    # Suggest no command for a signed integer: `pulumi config set` would store it as a number again.
    correction = None if re.fullmatch("[-+][0-9]+", typed) else (path, typed)
    fix = "put it in quotes" if level != WARNING else "if it is meant as a string, put it in quotes"
    reason = f"has no quotes, and is read as the number {_as_read(typed)}"
    return Problem(
        path, show(typed), reason, fix, correction=correction, level=level, is_erasable=True
    )
