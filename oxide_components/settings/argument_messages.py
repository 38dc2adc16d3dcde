"""
Names the arguments in messages, for a program that passes the settings as arguments.

A setting becomes one word, such as `Network.pod_cidr`, which fits wherever the setting did. A
`pulumi config` command becomes an instruction, so it must follow "run" or begin a clause.
"""

import re
from dataclasses import replace
from functools import cache, partial
from typing import Any, Final

from oxide_components.errors import MAPPING_WITH_KEYS, Form, Problem, is_argument, snake_case

from .component_arguments import argument_at
from .schema.declaration import Setting, settings_of
from .schema.settings import ExtraRule, Settings, SnapshotBucket, WorkerPoolConfig

POOL_ARGUMENTS: Final = {
    "workers": "count",
    "workersWithout": "without",
    "workerServerType": "server_type",
    "rollout.workersGeneration": "generation",
}
"""The arguments of `WorkerPool` that replace the settings of the default pool."""

OVERRIDES: Final = "overrides"
"""The argument of `load_config`."""

_PATH: Final = r"[a-z]\w*(?:\.[a-z]\w*|\[\d+\])*"
_COMMAND: Final = re.compile(
    rf"(?P<run>[Rr]un )?`pulumi config (?P<verb>set|rm)(?: --\w*)* '?(?P<path>{_PATH})'?"
    r"(?: --)?(?: (?P<value>(?!< )[^`&]+)| < [^`]+)?`"
    r"(?P<then>(?:,? and|, then) (?=`pulumi up))?"
)
_KEYS: Final = re.compile(rf"(?<={MAPPING_WITH_KEYS} )[\w, ]+")
_NAME: Final = re.compile(
    rf'(?<!\\)"(?:[^"\\\n]|\\.)*"|`[^` ]* [^`]*`|(?<![\w./:-])(oxide:)?({_PATH})(?![\w/-])'
)
"""Matches a possible setting as group 2, and quoted values and commands, which must not change."""


def for_program(problem: Problem, form: Form) -> Problem:
    """Return a copy of a problem that names arguments, and suggests no `pulumi config` command."""
    reason, fix = (with_arguments(text, form) for text in (problem.reason, problem.fix))
    return replace(problem, reason=reason, fix=fix).as_argument(in_python=form != "schema")


def for_overrides(problem: Problem, overridden: list[str]) -> Problem:
    """Return a copy of a problem that names each value where it was given."""
    is_override = not problem.namespace and is_argument(problem.setting, overridden)
    # The fix for an unknown key names its neighbors.
    form: Form = "cluster" if is_override and not _is_setting(problem.setting) else overridden
    reason, fix = (with_arguments(text, form) for text in (problem.reason, problem.fix))
    problem = replace(problem, reason=reason, fix=fix)
    return replace(problem.as_argument(), namespace=OVERRIDES) if is_override else problem


def with_arguments(message: str, form: Form) -> str:
    """Replace the settings and the `pulumi config` commands in a message with arguments."""
    if form == "stack":
        return message
    if form == "pool":
        # All other settings belong to the cluster, which may have any form.
        message = message.replace("hetznerLabels", "hetzner_labels")
        message = message.replace("fallbackServerTypes", "fallback_server_types")
        return message.replace("rollout.skipNodes", "skip_nodes")

    def renamed(match: re.Match[str]) -> str:
        prefix, path = match.groups()
        # `location` is also an ordinary word, and `controlPlanes` a value of `publicNodes`.
        is_word = path and path.isalpha() and path.islower()
        is_value = path == "controlPlanes" and re.search("publicNodes|all, controlPlanes", message)
        if not path or (not prefix and (is_word or is_value)) or not is_argument(path, form):
            return match[0]
        return _argument(path, form, is_subject=bool(prefix)) or match[0]

    if form in ("cluster", "composed"):
        message = _KEYS.sub(lambda keys: " ".join(map(snake_case, keys[0].split(" "))), message)
    return _COMMAND.sub(partial(_instruction, form=form), _NAME.sub(renamed, message))


def _instruction(match: re.Match[str], form: Form) -> str:
    if not (_is_setting(match["path"]) and is_argument(match["path"], form)):
        return match[0]
    verb = "set" if match["verb"] == "set" else "remove"
    name = _argument(match["path"], form, is_subject=False)
    text = f"{verb} {name}"
    if value := match["value"]:
        text += " to " + (value.strip("'") or value)
    if match["then"]:
        text += f"{match['then']}run "
    return text[0].upper() + text[1:] if match["run"] == "Run " else text


def _argument(path: str, form: Form, *, is_subject: bool) -> str | None:
    """
    Return the argument for a setting's path, or None if there is no such setting.

    A subject begins a message, and is written as `Component:argument`.
    """
    if not _is_setting(path):
        return snake_case(path) if form != "schema" and path in _entry_keys() else None
    if isinstance(form, list):
        return f"{OVERRIDES}{':' if is_subject else '.'}{snake_case(path)}"
    if form != "composed":
        name = path if form == "schema" else snake_case(path)
        return f"Cluster:{name}" if is_subject else name
    return _component_argument(path, is_subject=is_subject)


def _component_argument(path: str, *, is_subject: bool) -> str:
    component, name = "ControlPlane", path
    if path in POOL_ARGUMENTS:
        component, name = "WorkerPool", POOL_ARGUMENTS[path]
    elif path == "talosVersion":
        # The `Image` has it, or else the `ControlPlane`.
        return "talos_version"
    elif path == "workerPools":
        return "WorkerPools"
    elif entry := re.match(r"workerPools(?:\[(\d+)\])?\.?", path):
        # The pools are numbered in the order of their declaration.
        component = f"WorkerPool#{int(entry[1]) + 1}" if entry[1] else "WorkerPool"
        name = path[entry.end() :]
    elif argument := argument_at(path):
        component, name = argument.component, argument.name + path.removeprefix(argument.path)
    separator = ":" if is_subject else "."
    return separator.join(filter(None, (component, snake_case(name))))


def _is_setting(path: str) -> bool:
    """Return whether a path names a setting, or something inside a setting's value."""
    members: tuple[Setting, ...] = settings_of(Settings)
    for key in re.findall(r"[a-z]\w*", path):
        if (setting := next((member for member in members if member.key == key), None)) is None:
            return False
        if setting.kind == "object" and not setting.members:
            # The remaining keys are the user's, such as Helm values.
            break
        members = (setting.entry if setting.kind == "array" else setting).members
    return True


@cache
def _entry_keys() -> frozenset[str]:
    """Return the keys of pools, rules and buckets, which messages also name without their path."""
    kinds: tuple[Any, ...] = (WorkerPoolConfig, ExtraRule, SnapshotBucket)
    return frozenset(setting.key for kind in kinds for setting in settings_of(kind))
