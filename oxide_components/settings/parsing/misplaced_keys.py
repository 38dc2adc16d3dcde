"""Detects settings that are ignored because they have a wrong prefix or are outside `config:`."""

import difflib
import json
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from oxide_components.common.facts.hetzner_limits import ZONES
from oxide_components.errors import ONLY_NEW, WARNING, Problem, show
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY

from .reader import Reader
from .stack_file import StackFile

_PROJECT_OF_THE_MANUAL: Final = "prod"

_COMMON_KEYS: Final = frozenset(
    {"clusterName", "deletionProtection", "kubernetesVersion", "podCidr", "serviceCidr", "workers"}
)
"""Settings whose names and values other programs and providers are likely to have too."""


class Misplaced(NamedTuple):
    """
    A setting that is ignored because it is in the wrong place in the stack file.

    `key` and `value` are what the user meant to set.
    """

    key: str
    value: Any
    problem: Problem


def misplaced_keys(
    project: str, stack: str, config: Mapping[str, Any], secrets: Collection[str], file: StackFile
) -> Iterator[Misplaced]:
    """
    Yield the settings that are ignored because of their prefix or position in the stack file.

    `config` has the values of all namespaces by full key. `secrets` are the keys of secret values.
    """
    names = {stack, str(config.get(f"{project}:clusterName")), "hcloud", *file.stacks}
    names.add(_PROJECT_OF_THE_MANUAL)
    suspects = {name.partition(":")[0] for name in config if _is_distinctive(name, config[name])}
    for name, value in config.items():
        prefix, _, key = name.partition(":")
        if prefix == project:
            continue
        is_similar = difflib.get_close_matches(prefix.lower(), [project.lower()], cutoff=0.75)
        group = SETTINGS_BY_KEY.get(prefix)
        is_mistake = prefix in names or is_similar
        if key in SETTINGS_BY_KEY and (is_mistake or prefix in suspects):
            reason = f"is ignored, because settings begin with the project's name, {project}"
            setting = SETTINGS_BY_KEY[key]
            is_single = setting.kind not in ("array", "object")
            is_plain = is_single and name not in secrets and Reader.accepts(setting, value)
            problem = Problem(
                key,
                show(value) if is_plain else "a value",
                reason,
                f"rename it to {project}:{key} in {file.name}",
                (key, str(value)) if is_plain else None,
                # The program may read any other namespace on purpose.
                ONLY_NEW if is_mistake else WARNING,
                remove=name,
                namespace=prefix,
            )
            yield Misplaced(key, value, problem)
        elif group and key in (member.key for member in group.members):
            reason = f"is ignored, because {prefix} is a setting and not a config namespace"
            fix = f"move it under {project}:{prefix} in {file.name}"
            problem = Problem(key, "a value", reason, fix, level=ONLY_NEW, namespace=prefix)
            yield Misplaced("", None, problem)
    yield from _outside(project, file)


def setting_paths(key: str, value: str | None) -> list[str]:
    """Return the settings in a top-level config value. Empty if it is not meant for Oxide."""
    if not value:
        return []
    setting = SETTINGS_BY_KEY[key]
    if setting.members:
        return [
            f"{key}.{member.key}" for member in setting.members if member.key in _keys_of(value)
        ]
    if key in _COMMON_KEYS:
        return [key] if Reader.accepts(setting, value) else []
    return [key] if _is_distinctive(f":{key}", value) else []


def _is_distinctive(name: str, value: Any) -> bool:
    """Return whether a config key and its value are unlikely to be meant for anything but Oxide."""
    key = name.partition(":")[2]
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
    except (ValueError, RecursionError):
        return ()
    return mapping if isinstance(mapping, Mapping) else ()


def _outside(project: str, file: StackFile) -> Iterator[Misplaced]:
    for top, entry in file.outside.items():
        entries = {top: entry}
        if isinstance(entry, dict) and top.rpartition(":")[2] not in SETTINGS_BY_KEY:
            # Search a top-level mapping only if its name resembles `config` or the project's name.
            # Other mappings may be there on purpose, to define YAML anchors.
            is_config = difflib.get_close_matches(top.lower(), ["config", project], cutoff=0.75)
            entries = entry if is_config else {}
        for name, value in entries.items():
            prefix, _, key = str(name).rpartition(":")
            if key in SETTINGS_BY_KEY:
                reason = f"is ignored, because it is outside the config section of {file.name}"
                fix = f"indent it under config: as {project}:{key}"
                problem = Problem(key, "a value", reason, fix, level=ONLY_NEW, namespace=prefix)
                yield Misplaced(key, value, replace(problem, is_erasable=True))
