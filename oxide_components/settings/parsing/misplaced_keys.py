"""Detects settings that are ignored because they have a wrong prefix or are outside `config:`."""

import difflib
import json
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

from oxide_components.common.facts.hetzner_limits import ZONES
from oxide_components.errors import ONLY_NEW, WARNING, Level, Problem
from oxide_components.messages.redaction import show
from oxide_components.settings.policy import unless_recorded
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY

from .reader import Reader
from .stack_file import StackFile

_PROJECT_OF_THE_MANUAL: Final = "prod"

_COMMON_KEYS: Final = frozenset(
    {"clusterName", "deletionProtection", "kubernetesVersion", "podCidr", "serviceCidr", "workers"}
)
"""Settings whose names and values other programs and providers are likely to have too."""

_WEAK_SIGNS: Final = frozenset({"apiHostname", "location"})
"""Settings that a user's other resources at Hetzner may well have too."""


_PROTECTIONS: Final = frozenset(
    {
        "cilium.encryption",
        "talos.diskEncryption",
        "talos.signedKubeletCertificates",
        "talos.workloadIsolation",
    }
)
"""Protections whose paths, with a colon in place of the dot, no other program is likely to read."""


class Misplaced(NamedTuple):
    """A setting that is ignored because it is in the wrong place in the stack file."""

    problem: Problem
    intended: Mapping[str, Any]
    """The key and value that the user meant to set. Empty if the project sets that key itself."""
    is_likely: bool = True
    """If false, the problem counts only if the missing value would delete nodes."""


def misplaced_keys(
    project: str, stack: str, config: Mapping[str, Any], secrets: Collection[str], file: StackFile
) -> Iterator[Misplaced]:
    """
    Yield the settings that are ignored because of their prefix or position in the stack file.

    `config` has the values of all namespaces by full key. `secrets` are the keys of secret values.
    """
    namespaces: dict[str, dict[str, Any]] = {}
    for name, value in config.items():
        prefix, _, key = name.partition(":")
        namespaces.setdefault(prefix, {})[key] = value
    own = namespaces.pop(project, {})
    names = {stack, str(own.get("clusterName")), "hcloud", _PROJECT_OF_THE_MANUAL, *file.stacks}
    search = _Search(project, own.keys() - file.inherited, secrets, file)
    for prefix, values in namespaces.items():
        is_similar = difflib.get_close_matches(prefix.lower(), [project.lower()], cutoff=0.75)
        if prefix in names or (is_similar and _has_only_settings(values)):
            yield from search.under_wrong_name(prefix, values)
        else:
            yield from search.under_former_name(prefix, values)
        yield from search.under_setting(prefix, values)
    yield from search.outside()


@dataclass(frozen=True)
class _Search:
    project: str
    own_keys: Collection[str]
    secrets: Collection[str]
    file: StackFile

    def under_wrong_name(self, prefix: str, values: Mapping[str, Any]) -> Iterator[Misplaced]:
        is_foreign = prefix != "hcloud" and not _has_only_settings(values)
        for key in filter(SETTINGS_BY_KEY.get, values):
            level: Level = WARNING if is_foreign or key in self.own_keys else ONLY_NEW
            problem = replace(self._ignored(prefix, key, values[key]), level=level)
            yield Misplaced(problem, self._intended(key, values[key]))

    def under_former_name(self, prefix: str, values: Mapping[str, Any]) -> Iterator[Misplaced]:
        """Yield the keys of a project that was renamed, but not those of a user's namespace."""
        signs = {key for key, value in values.items() if _is_distinctive(key, value)}
        strong_signs = signs - _WEAK_SIGNS - set(self.own_keys)
        if not (strong_signs or (signs and _has_only_settings(values))):
            return
        for key in filter(SETTINGS_BY_KEY.get, values):
            if intended := self._intended(key, values[key]):
                problem = self._ignored(prefix, key, values[key])
                fix = f"if your program reads it, also set {self.project}:{key}, or else {problem.fix}"
                is_likely = bool(strong_signs) or not self.own_keys
                yield Misplaced(replace(problem, fix=fix), intended, is_likely)

    def under_setting(self, prefix: str, values: Mapping[str, Any]) -> Iterator[Misplaced]:
        group = SETTINGS_BY_KEY.get(prefix)
        if not (group and values.keys() <= {member.key for member in group.members}):
            return
        reason = f"is ignored, because {prefix} is a setting and not a config namespace"
        move = f"move it under {self.project}:{prefix} in {self.file.name}"
        fix = f"unless your program reads it, {move}"
        for key, value in values.items():
            problem = Problem(key, "a value", reason, fix, level=WARNING, namespace=prefix)
            problem = replace(problem, evidence=str(value))
            if f"{prefix}.{key}" in _PROTECTIONS:
                problem = unless_recorded(replace(problem, fix=move))
            yield Misplaced(problem, {})

    def outside(self) -> Iterator[Misplaced]:
        reason = f"is ignored, because it is outside the config section of {self.file.name}"
        for name, value in _entries_outside(self.project, self.file):
            prefix, _, key = str(name).rpartition(":")
            if key in SETTINGS_BY_KEY:
                fix = f"indent it under config: as {self.project}:{key}"
                problem = Problem(key, "a value", reason, fix, level=ONLY_NEW, namespace=prefix)
                problem = replace(problem, is_erasable=True, evidence=str(value))
                yield Misplaced(problem, self._intended(key, value))

    def _intended(self, key: str, value: Any) -> dict[str, Any]:
        return {} if key in self.own_keys else {key: value}

    def _ignored(self, prefix: str, key: str, value: Any) -> Problem:
        name = f"{prefix}:{key}"
        setting = SETTINGS_BY_KEY[key]
        is_single = setting.kind not in ("array", "object")
        is_plain = is_single and name not in self.secrets and Reader.accepts(setting, value)
        return Problem(
            key,
            show(value) if is_plain else "a value",
            f"is ignored, because settings begin with the project's name, {self.project}",
            f"rename it to {self.project}:{key} in {self.file.name}",
            correction=(key, str(value)) if is_plain else None,
            level=WARNING,
            remove=name,
            namespace=prefix,
            evidence=str(value),
        )


def _has_only_settings(values: Mapping[str, Any]) -> bool:
    return values.keys() <= SETTINGS_BY_KEY.keys()


def _is_distinctive(key: str, value: Any) -> bool:
    """Return whether a config key and its value are unlikely to be meant for anything but Oxide."""
    if key not in SETTINGS_BY_KEY or key in _COMMON_KEYS:
        return False
    if key == "location":
        return str(value).lower() in ZONES
    if members := SETTINGS_BY_KEY[key].members:
        return any(member.key in _keys_of(value) for member in members)
    return True


def _keys_of(value: Any) -> Collection[str]:
    try:
        mapping = json.loads(value) if isinstance(value, str) else value
    except ValueError, RecursionError:
        return ()
    return mapping if isinstance(mapping, Mapping) else ()


def _entries_outside(project: str, file: StackFile) -> Iterator[tuple[str, Any]]:
    for top, entry in file.outside.items():
        entries = {top: entry}
        if isinstance(entry, dict) and top.rpartition(":")[2] not in SETTINGS_BY_KEY:
            # Search a top-level mapping only if its name resembles `config` or the project's name.
            # Other mappings may be there on purpose, to define YAML anchors.
            is_config = difflib.get_close_matches(top.lower(), ["config", project], cutoff=0.75)
            entries = entry if is_config else {}
        yield from entries.items()
