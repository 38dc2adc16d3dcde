"""Reads one value out of what people type: a text, a number, a switch, a choice, an address."""

import json
import re
from collections.abc import Collection
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network
from typing import Any, Final, Literal, get_args, get_origin

from oxide_components.errors import (
    SECRET_TEXT,
    WARNING,
    Correction,
    Level,
    Problem,
    show,
)
from oxide_components.facts.spellings import SWITCHES, chosen, tidy, visible

from . import declaration as note
from .report import Report
from .user_files import whole_path

_WHOLE_NUMBER: Final = re.compile(r"([+-]?[0-9]+(?:_[0-9]+)*)(\.(?!000$)0*)?")
"""As Python reads it. Three zeros behind a dot are thousands to many people."""

_DATE: Final = re.compile(r"(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d)(?:\.\d+)? [+-]\d{4} \S+")
"""What Pulumi makes of a date or a time that stands without quotes in a stack's file."""


class WrongError(Exception):
    """A value that cannot be read; its problem is remembered already."""


class ValueReader(Report):
    """Reads values that are neither lists nor mappings."""

    def _one(self, path: str, value: Any, setting: note.Setting) -> Any:
        """A single value, out of the text that stands for it."""
        kind, form = setting.type, setting.form
        text = value if note.ANY_TYPE in setting.notes else self._text(path, value, setting)
        if form is not None:
            typed, text = text, form.convert(text)
            if text is None:
                is_secret = re.split(r"[.\[]", path)[0] in self.secret_keys
                right = None if is_secret or form.mend is None else form.mend(typed)
                fix = f"write {right}" if right else form.fix
                correction = (path, right) if right else None
                raise self._wrong(path, value, form.reason, fix, correction)
        if kind is bool:
            if text.lower() not in SWITCHES:
                raise self._wrong(path, value, "is neither true nor false", "write true or false")
            return SWITCHES[text.lower()]
        if kind is int:
            return self._integer(path, value, text, setting)
        if get_origin(kind) is Literal:
            choice = chosen(text, get_args(kind))
            if choice is None:
                raise self._wrong(path, value, "is no choice", f"use {_listed(get_args(kind))}")
            return choice
        if kind is IPv4Network:
            return self._ipv4_range(path, text, setting.default)
        if kind is IPv4Address:
            with suppress(ValueError):
                return IPv4Address(text)
            raise self._wrong(path, value, "is not an IPv4 address", "write one like 10.0.2.2")
        return text

    def _text(self, path: str, value: Any, setting: note.Setting) -> str:
        """What was typed, as far as it can be known, without what is no part of it."""
        notes, has_form = setting.notes, setting.type is not str or setting.form is not None
        shown = SECRET_TEXT if note.NEVER_SHOWN in notes else value
        if isinstance(value, dict | list) or value is None:
            raise self._wrong(path, shown, "is no single value", "give one value")
        is_free = not has_form and note.ANY_TEXT not in notes
        if not isinstance(value, str) and (
            note.NEVER_SHOWN in notes or (is_free and isinstance(value, bool))
        ):
            raise self._wrong(path, shown, "is not text", "put it in quotes")
        if setting.type is str and note.NUMBER not in notes:
            if isinstance(value, float) or (isinstance(value, int) and value >= 2**64):
                reason = "is a number, which may have lost its last digits"
                correction = (path, json.dumps(value)) if isinstance(value, float) else None
                raise self._wrong(path, value, reason, "put it in quotes", correction)
            if match := _DATE.fullmatch(str(value)):
                day, time = match.groups()
                correction = (path, day if time == "00:00:00" else f"{day}T{time}Z")
                said = "is what Pulumi makes of a date or a time without quotes"
                wrong = self._wrong(
                    path,
                    value,
                    said,
                    "put it in quotes",
                    correction,
                    "refused" if has_form else WARNING,
                )
                if has_form:
                    raise wrong
        if isinstance(value, float) and value.is_integer():
            value = int(value)
        text = value if isinstance(value, str) else json.dumps(value)
        if note.ANY_TEXT in notes:
            return text
        if note.PATH in notes:
            return whole_path(text)
        return tidy(text) if has_form else visible(text)

    def _integer(self, path: str, value: Any, text: str, setting: note.Setting) -> int:
        match = _WHOLE_NUMBER.fullmatch(text)
        least, most = setting.bounds
        fix = f"use {least} to {most}"
        if not match:
            raise self._wrong(path, value, "is not a whole number", fix)
        # Python reads no number of thousands of digits as a whole one.
        if not least <= float(match[1]) <= most:
            reason = f"is less than {least}" if float(match[1]) < least else f"is more than {most}"
            raise self._wrong(path, value, reason, fix)
        return int(match[1])

    def _ipv4_range(self, path: str, text: str, example: IPv4Network) -> IPv4Network:
        text = re.sub(r"\s*/\s*", "/", text)
        try:
            loose = IPv4Network(text, strict=False)
        except ValueError:
            reason = "is IPv6; cluster ranges are IPv4" if ":" in text else "is not an IPv4 range"
            raise self._wrong(path, text, reason, f"write one like {example}") from None
        if "/" not in text:
            raise self._wrong(path, text, "has no prefix length", f"write one like {example}")
        if str(loose.network_address) != text.partition("/")[0]:
            correction = (path, str(loose))
            raise self._wrong(path, text, "has host bits set", f"write {loose}", correction)
        return loose

    def _wrong(
        self,
        path: str,
        value: object,
        reason: str,
        fix: str,
        correction: Correction | None = None,
        level: Level = "refused",
    ) -> WrongError:
        """Remember what is wrong with a value. The caller raises the error where it cannot be read."""
        self.add(Problem(path, show(value), reason, fix, correction, level))
        return WrongError()


def choices_of(setting: note.Setting) -> str:
    if setting.type is int:
        return f"use {setting.bounds.least} to {setting.bounds.most}"
    return f"use {_listed(get_args(setting.type))}"


def _listed(choices: Collection[str]) -> str:
    *first, last = choices
    return f"{', '.join(first)} or {last}"
