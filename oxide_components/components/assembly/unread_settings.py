"""Finds the settings of the stack that a program does not pass to its cluster."""

import json
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, cast

import pulumi

from oxide_components.common.formats.paths import value_at
from oxide_components.common.formats.project_file import find_project_file, read_project
from oxide_components.errors import is_argument, reads_stack
from oxide_components.messages.config_commands import inside
from oxide_components.settings.argument_messages import POOL_ARGUMENTS
from oxide_components.settings.checks.all_checks import with_defaults
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.parsing.reader import Reader
from oxide_components.settings.policy import History, never_failing
from oxide_components.settings.schema.declaration import settings_of
from oxide_components.settings.schema.invalid_values import Placeholder, SettingsGroup
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY

RESTORE: Final = "backup.restoreFrom"

_POOL_FIELDS: Final = {**POOL_ARGUMENTS, "fallbackServerTypes": "fallback_server_types"}
"""A program may pass these settings to any pool."""


@never_failing()
def warn_of_unread_settings(
    config: ClusterConfig, history: History, parent: pulumi.Resource
) -> None:
    """Warn an existing cluster only of a restore, because other differences may be intended."""
    has_servers = config.catalogue and config.catalogue.servers
    is_new = not (history or has_servers)
    if reads_stack(config.form) or not (is_new or config.backup.restore_from):
        return
    paths = differing_settings(config)
    if RESTORE in paths:
        paths.remove(RESTORE)
        # `restore_checks` rejects a program that restores nothing.
        if config.backup.restore_from:
            pulumi.log.warn(
                f"The stack's {RESTORE} is ignored, because the program passes another value to "
                f"the cluster {config.cluster_name}.",
                parent,
            )
    if paths and is_new:
        fix = "pass them as arguments (docs/reference.md)"
        if config.form == "cluster":
            fix += ", or read them with oxide.load_config(overrides=...) (docs/project.md)"
        pulumi.log.warn(
            "These settings of the stack differ from what the program passes to the cluster "
            f"{config.cluster_name}: {', '.join(paths)}. To apply them, {fix}.",
            parent,
        )


def ignores_restore(config: ClusterConfig) -> bool:
    """Return whether the stack sets `backup.restoreFrom`, and the cluster gets no such value."""
    is_passed = is_argument(RESTORE, config.form)
    if is_passed and not config.backup.restore_from and pulumi.Config().get("backup"):
        # The stack's `backup` may have another purpose.
        with never_failing():
            return RESTORE in differing_settings(config)
    return False


def differing_settings(config: ClusterConfig) -> list[str]:
    reader = Reader()
    stack = with_defaults(reader.settings(_chosen_values(), (), config.cluster_name))
    paths = []
    for path, value, argument in _value_pairs("", stack, config, reader.set_paths):
        arguments = [argument]
        if path in _POOL_FIELDS:
            arguments += [pool.given(_POOL_FIELDS[path]) for pool in config.pools]
        if not any(_includes(argument, value) for argument in arguments):
            paths.append(path)
    return paths


def _chosen_values() -> dict[str, str]:
    """Return the stack's settings, without the defaults that Pulumi.yaml declares."""
    file = find_project_file(Path.cwd())
    project = read_project(file) if file else {}
    values = {}
    for key in SETTINGS_BY_KEY:
        value = pulumi.Config().get(key)
        default = value_at(project, f"config.{key}.default")
        if value and value not in (
            default,
            json.dumps(default, separators=(",", ":"), default=str),
        ):
            values[key] = value
    return values


def _value_pairs(
    above: str, stack: SettingsGroup, cluster: SettingsGroup, set_paths: Collection[str]
) -> Iterator[tuple[str, Any, Any]]:
    """Yield the path of each setting that the stack sets, its value, and the cluster's value."""
    for setting in settings_of(cast(type, type(stack))):
        path = inside(above, setting.key)
        value = stack.given(setting.name)
        argument = cluster.given(setting.name)
        if isinstance(value, SettingsGroup) and isinstance(argument, SettingsGroup):
            yield from _value_pairs(path, value, argument, set_paths)
        elif path in set_paths:
            yield path, value, argument


def _includes(argument: Any, value: Any) -> bool:
    """Allow for added entries, and for an invalid value, which may have another purpose."""
    match argument, value:
        case (Placeholder(), _) | (_, Placeholder()):
            return True
        case tuple(), (_, *_):
            return all(entry in argument for entry in value)
        case Mapping(), Mapping():
            return all(_includes(argument.get(key), value[key]) for key in value)
    return bool(argument == value)
