"""Values without quotes that YAML reads as a different number: `1.20` is 1.2, and `010` is 8."""

import re
from collections.abc import Iterator
from typing import Any, Final

from oxide_components.errors import ONLY_NEW, WARNING, Level, Problem, inside, show
from oxide_components.formats import go_yaml
from oxide_components.settings.schema.declaration import NEVER_SHOWN, NUMBER, Setting

from .raw_values import date_error
from .stack_file import StackFile

_FILE_MODE: Final = re.compile(r"(?:permissions|mode) 0o?[0-7]+", re.IGNORECASE)
"""The end of a path and a value that is meant to be octal."""


def changed_number(path: str, value: Any, setting: Setting, file: StackFile) -> Problem | None:
    """The problem of a single setting whose value is not what was typed."""
    typed = _typed(path, value, file)
    if typed is None or NEVER_SHOWN in setting.notes:
        return None
    if setting.type is str and NUMBER not in setting.notes:
        # A fraction in place of a text has always been refused.
        return _problem(path, typed, "refused" if isinstance(value, float) else ONLY_NEW)
    if re.fullmatch("0+[1-7][0-7]+", typed):
        reason = f"is read as the octal number {value}"
        correction = path, typed.lstrip("0")
        fix = "remove the leading zero"
        return Problem(path, show(typed), reason, fix, correction, ONLY_NEW, is_erasable=True)
    return None


def changed_numbers(path: str, value: Any, file: StackFile) -> Iterator[Problem]:
    """Warnings of such numbers, and of dates, in Helm values or a patch: a number may be meant."""
    if isinstance(value, dict):
        for key, entry in value.items():
            yield from changed_numbers(inside(path, str(key)), entry, file)
    elif isinstance(value, list):
        for index, entry in enumerate(value):
            yield from changed_numbers(f"{path}[{index}]", entry, file)
    elif (typed := _typed(path, value, file)) and not _FILE_MODE.search(f"{path} {typed}"):
        yield _problem(path, typed, WARNING)
    elif date := date_error(value):
        yield Problem(path, show(value), date.reason, date.fix, (path, str(date.right)), WARNING)


def _typed(path: str, value: Any, file: StackFile) -> str | None:
    """What the file has for a number, if the program gets it with other digits."""
    typed = file.numbers.get(path)
    # The run may have its values from a different file. At the top level, all of them are texts.
    if typed is None or value not in (go_yaml.load(typed), _as_read(typed)):
        return None
    return typed if typed != _as_read(typed) else None


def _as_read(typed: str) -> str:
    return str(go_yaml.load(typed)).removesuffix(".0")


def _problem(path: str, typed: str, level: Level) -> Problem:
    # `pulumi config set` stores anything as a text but a whole number without a leading zero.
    correction = None if re.fullmatch("[-+][0-9]+", typed) else (path, typed)
    fix = "put it in quotes" if level != WARNING else "if it is a text, put it in quotes"
    reason = f"has no quotes, and is read as the number {_as_read(typed)}"
    return Problem(path, show(typed), reason, fix, correction, level, is_erasable=True)
