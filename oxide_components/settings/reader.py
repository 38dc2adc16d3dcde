"""Reads a stack's raw values into typed ones and remembers every problem on the way."""

import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import MISSING, is_dataclass
from typing import Any, TypeVar, cast, get_args, get_origin

from oxide_components.errors import (
    SECRET_TEXT,
    WARNING,
    inside,
    show,
)
from oxide_components.facts.spellings import SWITCHES, tidy, visible

from . import declaration as note
from .schema import SETTINGS_BY_KEY, Settings
from .single_values import ValueReader, WrongError, choices_of
from .split_keys import split_key
from .structures import structure
from .unread import UNREAD

_Record = TypeVar("_Record")


class Reader(ValueReader):
    """One pass over the values. What cannot be read becomes `UNREAD`, and its problem is remembered."""

    def settings(self, values: Mapping[str, Any], texts: Collection[str], stack: str) -> Settings:
        """All settings of a stack; `texts` are keys of structures that its file has as one text."""
        written: dict[str, Any] = {}
        self.written, self.texts = written, texts
        for key, raw in values.items():
            setting = SETTINGS_BY_KEY.get(key)
            is_structure = setting is not None and setting.kind in ("array", "object")
            written[key] = UNREAD
            with suppress(WrongError):
                written[key] = self._structure(key, raw) if is_structure else raw
            if raw == "null":
                # Pulumi says so of what is empty.
                written[key] = None
            if setting and key in self.secret_keys and note.SECRET not in setting.notes:
                fix = "give it as a plain value"
                if self.from_stack:
                    fix = f'set it without --secret: `pulumi config set {key} "$(pulumi config get {key})"`'
                reason = "is stored as a secret but shows up in names, plans and messages"
                self._wrong(key, raw, reason, fix)
                written[key] = UNREAD
        if not visible(str(written.get("clusterName") or "")):
            written["clusterName"] = stack
        return self.record("", written, Settings)

    def record(self, path: str, value: object, kind: type[_Record]) -> _Record:
        """A mapping as the dataclass that declares its keys. Raises WrongError for no mapping."""
        declared = {setting.key: setting for setting in note.settings_of(cast(type, kind))}
        if not isinstance(value, dict):
            is_hushed = any(note.NEVER_SHOWN in setting.notes for setting in declared.values())
            shown = SECRET_TEXT if is_hushed else value
            fix = f"give it the keys {', '.join(declared)}"
            raise self._wrong(path, shown, "is not a mapping", fix)
        if not self.from_stack:
            # Programs write them in snake_case.
            value = {note.key_of(name): inner for name, inner in value.items()}
        for key in [key for key in value if key not in declared]:
            # Few stacks need it, and each run starts the program twice.
            from .unknown_keys import refuse_unknown

            if meant := refuse_unknown(self, path, key, value[key], cast(type, kind)):
                value = {meant: UNREAD, **value}
        found = {
            setting.name: self._setting(inside(path, key), value, setting)
            for key, setting in declared.items()
        }
        return kind(**found)

    def _setting(self, path: str, values: dict[str, Any], setting: note.Setting) -> Any:
        value = values.get(setting.key)
        if value is UNREAD:
            return UNREAD
        try:
            if value is not None:
                return self._given(path, value, setting)
            if setting.default is MISSING:
                raise self._wrong(path, None, "is missing", choices_of(setting))
        except WrongError:
            return UNREAD
        if note.BOOL_OR_MAPPING in setting.notes and setting.key in values and self.from_stack:
            fix = "switch it on, or remove the key"
            self._wrong(
                path, None, "has nothing below it and stays off", fix, (path, "true"), WARNING
            )
        return setting.default

    def _given(self, path: str, value: Any, setting: note.Setting) -> Any:
        if note.BOOL_OR_MAPPING in setting.notes:
            text = "" if isinstance(value, dict | list) else tidy(str(value)).lower()
            if (is_on := SWITCHES.get(text)) is not None:
                return cast(type, setting.type)() if is_on else None
        elif is_dataclass(setting.type) and setting.optional and not value:
            return None
        if isinstance(value, str) and not visible(value) and note.MAY_BE_EMPTY not in setting.notes:
            if setting.optional or setting.default in ("", ()):
                return setting.default
            fix = f"give a value, or remove the key to use {show(str(setting.default))}"
            if setting.default is MISSING:
                fix = choices_of(setting)
            raise self._wrong(path, value, "is empty", fix)
        return self._read(path, value, setting)

    def _read(self, path: str, value: Any, setting: note.Setting) -> Any:
        kind, inner = setting.type, get_args(setting.type)
        if get_origin(kind) is tuple:
            return self._list(path, value, note.entry_of(inner[0]))
        if get_origin(kind) is Mapping:
            return self._mapping(path, value, note.entry_of(inner[1]))
        if isinstance(value, list) and len(value) == 1 and note.ANY_TYPE not in setting.notes:
            # One value in a list means that value.
            value = value[0]
        if is_dataclass(kind):
            if isinstance(value, str):
                value = self._structure(path, value)
                if isinstance(value, str) and hasattr(kind, "typed"):
                    value = kind.typed(value)
            return self.record(path, value, cast(type, kind))
        return self._one(path, value, setting)

    def _list(self, path: str, value: Any, item: note.Setting) -> tuple[Any, ...]:
        if isinstance(value, str):
            value = self._listed(path, value, item)
        if isinstance(value, dict) and is_dataclass(item.type):
            value = _by_name(value, item.type)
        if isinstance(value, list):
            paths = [f"{path}[{index}]" for index in range(len(value))]
        else:
            paths, value = [f"{path}[0]" if is_dataclass(item.type) else path], [value]
        found = []
        for at, entry in zip(paths, value, strict=True):
            with suppress(WrongError):
                found.append(self._read(at, entry, item))
        if len(found) < len(value):
            # The places of the others would be wrong in messages to come.
            raise WrongError
        return tuple(dict.fromkeys(found) if note.UNIQUE in item.notes else found)

    def _listed(self, path: str, text: str, item: note.Setting) -> Any:
        """A list that stands in a text: as one, or as values with commas, blanks or lines between them."""
        is_patch, kind = note.ANY_TYPE in item.notes, item.type
        is_structure = is_patch or (is_dataclass(kind) and not hasattr(kind, "typed"))
        if is_structure or re.match(r"\s*(\[|\{|- )", text):
            value = self._structure(path, text)
            # A patch is a text of its own.
            return [text] if is_patch and not isinstance(value, list) else value
        plain_text = re.sub(r"(?m)(^|\s)#.*$", "", re.sub(r"\s*/\s*", "/", tidy(text)))
        return [one for one in re.split(r"[\s,;]+", plain_text) if one]

    def _mapping(self, path: str, value: Any, item: note.Setting) -> dict[str, Any]:
        if isinstance(value, str):
            value = self._structure(path, value)
        if item.type is not Any and isinstance(value, str | list):
            # As kubectl takes them: a=b,c=d.
            pairs = value if isinstance(value, list) else re.split(r"[\s,;]+", value)
            if all(isinstance(pair, str) and "=" in pair for pair in pairs):
                value = dict(pair.split("=", 1) for pair in pairs)
        if not isinstance(value, dict):
            raise self._wrong(path, value, "is not a mapping", "write NAME: VALUE pairs")
        if item.type is Any:
            return value
        found = {}
        for name, entry in value.items():
            if isinstance(entry, dict) and entry:
                self.add(split_key(path, name, entry))
                continue
            with suppress(WrongError):
                found[name] = self._read(inside(path, name), entry, item)
        return found

    def _structure(self, path: str, given: Any) -> Any:
        value, problem = structure(given)
        if problem:
            raise self._wrong(path, given, *problem)
        return value

    def accepts(self, setting: note.Setting, value: Any) -> bool:
        """Whether a value is one of that setting, which not every text is."""
        has_form = setting.form is not None and setting.form.reason
        if isinstance(value, dict | list) or (setting.type is str and not has_form):
            return False
        probe = Reader()
        with suppress(WrongError):
            probe._given("", value, setting)
        return not any(probe.problems(may_exist=False))


def _by_name(value: dict[str, Any], kind: Any) -> list[Any]:
    """Entries out of a mapping: it is the only one, or has them by their names."""
    keys = {setting.key for setting in note.settings_of(kind)}
    by_name = "name" in keys and not keys & value.keys()
    if by_name and all(isinstance(entry, dict) for entry in value.values()):
        return [{"name": name, **entry} for name, entry in value.items()]
    return [value] if value else []
