"""Merges the `overrides` of `load_config` over a stack's values, before these are parsed."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from oxide_components.common.formats.paths import as_text
from oxide_components.common.formats.spellings import SWITCHES
from oxide_components.messages.config_commands import inside
from oxide_components.settings.schema.declaration import (
    BOOL_OR_MAPPING,
    Setting,
    Unresolved,
    key_of,
)
from oxide_components.settings.schema.invalid_values import INVALID

from .raw_values import ParseError, shaped


class Overrides:
    """Merges mappings key by key. Any other value replaces the stack's."""

    def __init__(self, parse: Callable[[Setting, Any], Any]) -> None:
        self._parse = parse
        self.paths: list[str] = []
        """The paths of the values that come from the overrides."""
        self.hidden: dict[str, Any] = {}
        """The stack's values that differ from their overrides, by path."""

    def merged(
        self,
        above: str,
        stored: Mapping[str, Any],
        given: Mapping[str, Any],
        members: Sequence[Setting],
    ) -> dict[str, Any]:
        """Merge two mappings. Without `members`, the user chooses the keys, as in Helm values."""
        declared = {member.key: member for member in members}
        if members:
            given = {key_of(name): value for name, value in given.items() if value is not None}
        merged = dict(stored)
        for key, value in given.items():
            setting = declared.get(key)
            merge = self._group if setting and setting.kind == "object" else self._value
            merged[key] = merge(inside(above, key), stored.get(key), value, setting)
        return merged

    def _group(self, path: str, stored: Any, given: Any, setting: Any) -> Any:
        with suppress(ParseError):
            stored = shaped(stored, setting)
            given = shaped(given, setting)
        if BOOL_OR_MAPPING in setting.notes:
            # `true` enables an add-on, and says nothing about its settings.
            if isinstance(stored, dict) and SWITCHES.get(as_text(given)):
                return stored
            if isinstance(given, dict) and SWITCHES.get(as_text(stored)):
                stored = None
            if as_text(stored) in SWITCHES:
                return self._value(path, stored, given, setting)
        if not stored:
            stored = {} if setting.members and not setting.optional else None
        elif not isinstance(stored, dict):
            # Report the stack's malformed value, instead of dropping all settings in it.
            return stored
        return self._value(path, stored, given, setting)

    def _value(self, path: str, stored: Any, given: Any, setting: Setting | None) -> Any:
        if stored is INVALID:
            return INVALID
        is_mapping = isinstance(stored, dict) and (not setting or setting.kind == "object")
        if is_mapping and isinstance(given, dict):
            return self.merged(path, stored, given, setting.members if setting else ())
        self.paths.append(path)
        # An Output may still resolve to a mapping, which the second pass merges.
        may_merge = is_mapping and isinstance(given, Unresolved)
        if stored not in (None, "") and not may_merge and self._differ(stored, given, setting):
            self.hidden[path] = stored
        return given

    def _differ(self, stored: Any, given: Any, setting: Setting | None) -> bool:
        if setting:
            return bool(self._parse(setting, stored) != self._parse(setting, given))
        # Pulumi stores a secret number or boolean as a string.
        return stored not in (given, as_text(given))
