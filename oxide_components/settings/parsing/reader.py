"""Parses a stack's raw values according to the declared settings, and collects all problems."""

import re
from collections.abc import Collection, Mapping
from dataclasses import MISSING
from typing import Any, Final, cast

from oxide_components.common.formats.go_yaml import MAX_KEYS
from oxide_components.common.formats.paths import as_text
from oxide_components.common.formats.spellings import SWITCHES, tidy, visible
from oxide_components.common.formats.split_keys import split_key
from oxide_components.common.formats.user_files import with_variables
from oxide_components.errors import ATTENTION, MAPPING_WITH_KEYS, ONLY_NEW, WARNING, Level, Problem
from oxide_components.messages.config_commands import inside, set_command
from oxide_components.messages.redaction import SECRET_TEXT, show
from oxide_components.settings.mode_selection import ModeSelection
from oxide_components.settings.patches.secret_patches import PatchWithSecrets, SecretPatch
from oxide_components.settings.policy import VALUE_NEED_2, unless_recorded
from oxide_components.settings.schema import declaration as note
from oxide_components.settings.schema.declaration import (
    Setting,
    Unresolved,
    key_of,
    outputs_in,
    settings_of,
)
from oxide_components.settings.schema.invalid_values import INVALID, Pending, Resolved
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY, Settings

from .changed_numbers import changed_number, changed_numbers
from .overrides import Overrides
from .raw_values import ParseError, shaped, single, structure, unquoted_date
from .report import AN_OUTPUT, Report
lazy from .unknown_keys import report_unknown

_PASSWORD: Final = re.compile(r"(?:addons|cilium)\.\S+ +\w+://[^\s/]+@")
"""
Matches "SETTING URL" if the setting is under `addons` or `cilium` and the URL has credentials.
"""

_DECIDES_NODES: Final = re.compile(
    r"controlPlanes|workers|workerPools(\[\d+\]\.generation)?|rollout\.workersGeneration"
)
"""Matches the settings whose fallback to their default can remove nodes."""

_NOT_SECRET: Final = (
    "cannot be kept secret, because it appears in resource names, plans and messages"
)


class Reader(Report):
    """
    Parses raw config values into settings, and collects their problems.

    A value that cannot be parsed is reported, and replaced with the placeholder `INVALID`.
    """

    had_outputs: Mapping[str, Resolved] = frozendict()
    """For the second pass: the settings that had Outputs, by path."""
    hidden: Collection[str] = ()
    """The paths at which an override differs from a value that the stack sets."""
    suggested: Mapping[str, str] = frozendict()
    """The corrected values that the errors suggest, by path."""
    _takes_outputs = False

    def settings(
        self,
        values: Mapping[str, Any],
        texts: Collection[str],
        stack: str,
        overrides: Mapping[str, Any] | None = None,
    ) -> Settings:
        """
        Parse all settings of a stack, with a program's `overrides` merged over them.

        `texts` are the settings whose list or mapping the stack file stores as one string.
        """
        written = {key: self._written(key, raw) for key, raw in values.items()}
        if overrides is not None:
            written = self._with_overrides(written, overrides)
        if not visible(str(written.get("clusterName") or "")):
            written["clusterName"] = stack
        self.written = written
        self.texts = texts
        settings = self.record("", written, Settings)
        selection = ModeSelection(self.set_paths, self.had_outputs)
        settings = selection.applied_to(settings)
        self.add_all(selection.problems)
        self.origins = selection.origins
        return settings

    def _with_overrides(self, written: dict[str, Any], given: Mapping[str, Any]) -> dict[str, Any]:
        overrides = Overrides(_parsed_alone)
        decoded = {key: self._written(key, raw) for key, raw in given.items()}
        merged = overrides.merged("", written, decoded, settings_of(Settings))
        # The merge skips an Output that has resolved to None, which `_member` reports.
        empty = (path for path, resolved in self.had_outputs.items() if resolved.has_none)
        self.overridden = sorted({*overrides.paths, *empty})
        self.hidden = [
            path
            for path, value in overrides.hidden.items()
            if as_text(value) != as_text(self.file.defaults.get(path))
        ]
        self.file = self.file.without(self.overridden)
        return merged

    def _written(self, key: str, raw: Any) -> Any:
        """Decode the string that Pulumi passes for a top-level key."""
        setting = SETTINGS_BY_KEY.get(key)
        try:
            if setting and key in self.secret_keys and note.SECRET not in setting.notes:
                fix = "pass it as a plain value"
                if self.from_stack:
                    command = f'pulumi config set {key} "$(pulumi config get {key})"'
                    fix = f"set it without --secret: `{command}`"
                return self._invalid(key, raw, ParseError(_NOT_SECRET, fix))
            if raw == "null":
                # Pulumi passes an empty value as "null".
                return None
            if _DECIDES_NODES.fullmatch(key) and isinstance(raw, str) and not visible(raw):
                return raw
            return structure(raw) if setting and setting.kind in ("array", "object") else raw
        except ParseError as error:
            return self._invalid(key, raw, error)

    def record[Record](self, path: str, values: dict[str, Any], kind: type[Record]) -> Record:
        """Parse a mapping into the dataclass `kind`, and report unknown keys."""
        declared = {setting.key: setting for setting in settings_of(cast(type, kind))}
        if self.is_in_code(path):
            # Component arguments may have snake_case keys. Convert them to camelCase.
            values = {key_of(name): value for name, value in values.items()}
        for key in [key for key in values if key not in declared]:
            if meant := report_unknown(self, path, key, values[key], kind, self.accepts):
                values = {meant: INVALID, **values}
        members = {member.name: self._member(path, values, member) for member in declared.values()}
        return kind(**members)

    def _member(self, above: str, values: dict[str, Any], setting: Setting) -> Any:
        """Parse one setting, or return a `Pending` for it if it has Outputs."""
        if note.INPUT not in setting.notes:
            return self._setting(above, values, setting)
        path = inside(above, setting.key)
        resolved = self.had_outputs.get(path)
        value = values.get(setting.key)
        if resolved and (resolved.has_none or (isinstance(value, str) and not visible(value))):
            # A missing output of another stack is None. The default would remove what the argument
            # used to have.
            fix = "correct the Output, or remove it to use the default"
            self.add(Problem(path, AN_OUTPUT, "has resolved to no value", fix))
            return INVALID
        if resolved and resolved.is_secret and not self.is_secret(path):
            fix = "if the value need not be secret, wrap it in `pulumi.Output.unsecret`"
            return self._invalid(path, SECRET_TEXT, ParseError(_NOT_SECRET, fix))
        # Parse it in any case, to report the errors in its plain parts now.
        self._takes_outputs = True
        parsed = self._setting(above, values, setting)
        self._takes_outputs = False
        return Pending(path, value) if outputs_in(value) else parsed

    def _setting(self, above: str, values: dict[str, Any], setting: Setting) -> Any:
        """
        Parse one setting from the mapping `values`, whose own path is `above`.

        This handles a missing or empty value, and `true` or `false` in place of an add-on's
        mapping.
        """
        path = inside(above, setting.key)
        value = values.get(setting.key)
        is_switch = note.BOOL_OR_MAPPING in setting.notes
        if value is INVALID:
            return INVALID
        if value is None:
            if setting.key in values and not self.is_in_code(path):
                self._report_empty(path, None, setting)
            return self._default(path, None, setting)
        self.set_paths.add(path)
        if is_switch:
            text = "" if isinstance(value, dict | list) else tidy(str(value)).lower()
            if text in SWITCHES:
                return setting.type() if SWITCHES[text] else None
        elif setting.members and setting.optional and not value:
            return None
        if isinstance(value, str) and not visible(value) and note.MAY_BE_EMPTY not in setting.notes:
            return self._default(path, value, setting)
        return self._read(path, value, setting)

    def _default(self, path: str, value: str | None, setting: Setting) -> Any:
        """
        Return the default of a setting that is missing or set to an empty string.

        Report an error and return `INVALID` if the setting is required, or if it must not be empty.
        """
        if setting.default is MISSING:
            reason = "is missing" if value is None else "is empty"
            return self._invalid(path, value, ParseError(reason, setting.choices))
        if value is None:
            return setting.default
        if setting.optional or setting.default in ("", ()):
            self._report_empty(path, value, setting)
            return setting.default
        fix = f"set a value, or remove the key to use {show(str(setting.default))}"
        return self._invalid(path, value, ParseError("is empty", fix))

    def _report_empty(self, path: str, value: str | None, setting: Setting) -> None:
        """Report an empty value, as from a script's unset variable, if its default may surprise."""
        if value is None and note.BOOL_OR_MAPPING in setting.notes:
            fix = "set it to true, or remove the key"
            error = ParseError("is empty, so it stays disabled", fix, "true")
            self._remember(path, None, error, WARNING)
        elif _DECIDES_NODES.fullmatch(path):
            default = setting.default or "[]"
            reason = f"is empty, and its default {default} can remove nodes"
            fix = f"set the value that the cluster should have, or write {default} if you mean that"
            self.add(unless_recorded(Problem(path, show(value), reason, fix), VALUE_NEED_2))

    def _read(self, path: str, value: Any, setting: Setting) -> Any:
        """Coerce a value to the structure of its setting, and parse its parts recursively."""
        try:
            value = value if isinstance(value, Unresolved) else shaped(value, setting)
            if isinstance(value, Unresolved) or (_is_scalar(setting) and outputs_in(value)):
                return INVALID if self._takes_outputs else self._not_plain(path)
            if setting.kind == "array":
                return self._list(path, value, setting.entry)
            if setting.kind == "object":
                return self._mapping(path, value, setting)
            if date := unquoted_date(value, setting):
                if setting.form:
                    raise date
                self._remember(path, value, date, WARNING)
            return self._single(path, value, setting)
        except ParseError as error:
            is_hidden = any(
                note.NEVER_SHOWN in member.notes for member in (setting, *setting.members)
            )
            return self._invalid(path, SECRET_TEXT if is_hidden else value, error)

    def _single(self, path: str, value: Any, setting: Setting) -> Any:
        if note.ANY_TYPE in setting.notes:
            return self._patch(path, value, setting)
        if isinstance(value, str):
            self._check_address(path, value)
        if problem := changed_number(path, value, setting, self.file):
            self.add(problem)
            if problem.level == "refused":
                return INVALID
        return single(value, setting, is_secret=self.is_secret(path))

    def _patch(self, path: str, value: Any, setting: Setting) -> Any:
        patch = single(value, setting, is_secret=self.is_secret(path))
        # If the stack file has the patch as a mapping, its keys are not encrypted. Such a patch
        # needs no extra redaction, because messages already hide the values of a secret setting.
        if self.is_secret(path) and path not in self.file.mappings:
            # The path has no index if the user gave a single patch instead of a list.
            entry = path if path.endswith("]") else f"{path}[0]"
            patch = SecretPatch.at(entry, patch, has_lines=isinstance(value, str))
            self.secret_patches.append(patch)
        elif self.is_secret(path):
            patch = PatchWithSecrets(patch)
        self.add_all(changed_numbers(path, value, self.file))
        return patch

    def _check_address(self, path: str, text: str) -> None:
        if "://" in (expanded := with_variables(text)) and expanded != text:
            self.unexpanded[path] = text
        elif _PASSWORD.match(f"{path} {text}") and not (
            self.is_in_code(path) or self.is_secret(path)
        ):
            fix = (
                f"{set_command(path, secret=True)}, and change it if the stack file has been shared"
            )
            if self.obstacle(path) != "":
                fix = "store it as a secret"
            self.add(
                Problem(path, show(text), "has a password in plain text", fix, level=ATTENTION)
            )

    def _list(self, path: str, value: Any, entry: Setting) -> Any:
        if isinstance(value, list):
            elements = [
                self._read(f"{path}[{index}]", element, entry)
                for index, element in enumerate(value)
            ]
        else:
            elements = [self._read(path, value, entry)]
        if any(element is INVALID for element in elements):
            # Mark the whole list as invalid. If only the invalid items were dropped, later messages
            # would cite wrong indexes for the remaining ones.
            return INVALID
        return tuple(dict.fromkeys(elements) if note.UNIQUE in entry.notes else elements)

    def _mapping(self, path: str, value: Any, setting: Setting) -> Any:
        if not isinstance(value, dict):
            keys = ", ".join(member.key for member in setting.members)
            fix = f"use {MAPPING_WITH_KEYS} {keys}" if keys else "write NAME: VALUE pairs"
            raise ParseError("is not a mapping", fix)
        if setting.members:
            return self.record(path, value, setting.type)
        if setting.entry.type is not Any:
            return self._entries(path, value, setting)
        self.add_all(changed_numbers(path, value, self.file))
        return value

    def _entries(self, path: str, value: dict[str, Any], setting: Setting) -> dict[str, Any]:
        """Parse a mapping with user-defined keys, such as labels."""
        if len(value) > MAX_KEYS:
            reason = f"is more than the limit of {MAX_KEYS}"
            self.add(Problem(path, f"{len(value)} keys", reason, "use fewer", level=ONLY_NEW))
        entries = {}
        for name, inner in value.items():
            if isinstance(inner, dict) and inner and _is_scalar(setting.entry):
                self.add(split_key(path, name, inner))
            elif inner is None and self.is_secret(path):
                # Hide the key's name. YAML splits an unquoted secret at a comma, so the "key" may
                # be the second half of a secret.
                fix = "give each key a value; if a value contains a comma, quote the value"
                self.add(Problem(path, SECRET_TEXT, "has a key without a value", fix))
            elif (read := self._read(inside(path, name), inner, setting.entry)) is not INVALID:
                entries[name] = read
        return entries

    def _not_plain(self, path: str) -> Any:
        reason = "is not supported here, because Oxide needs this value to declare its resources"
        fix = (
            "use a literal, a value from `pulumi.Config`, or the result of a plain lookup such as "
            "`hcloud.get_network`"
        )
        self.add(Problem(path, AN_OUTPUT, reason, fix))
        return INVALID

    def _invalid(self, path: str, value: Any, error: ParseError) -> Any:
        self._remember(path, value, error, "refused")
        if error.right:
            self.suggested = {**self.suggested, path: error.right}
        return INVALID

    def _remember(self, path: str, value: Any, error: ParseError, level: Level) -> None:
        correction = (path, error.right) if error.right else None
        self.add(
            Problem(path, show(value), error.reason, error.fix, correction=correction, level=level)
        )

    @staticmethod
    def accepts(setting: Setting, value: Any) -> bool:
        """
        Return whether a scalar is a valid value for a setting, and so is safe to show in a message.

        Always return False for a string setting without a format. Such a setting accepts any value,
        so the value could be a secret.
        """
        is_free = setting.type is str and not (setting.form and setting.form.reason)
        if is_free or value is None or isinstance(value, dict | list):
            return False
        probe = Reader()
        probe._setting("", {setting.key: value}, setting)
        return not any(probe.problems(may_exist=False))


def _parsed_alone(setting: Setting, value: Any) -> Any:
    return Reader(from_stack=False)._setting("", {setting.key: value}, setting)


def _is_scalar(setting: Setting) -> bool:
    return setting.kind not in ("array", "object")
