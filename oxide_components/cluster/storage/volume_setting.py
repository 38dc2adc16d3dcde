"""
Reads `deleteVolumes` from the stack's settings.

A destroy runs no program, so it follows the last update even if the user has changed the setting.
"""

from pathlib import Path
from typing import Final

from oxide_components.cluster.state.stack_objects import pulumi_json
from oxide_components.common.formats.project_file import find_project_file
from oxide_components.common.formats.spellings import SWITCHES
from oxide_components.common.formats.urns import project_of, stack_of
from oxide_components.engine.command_line import engine_command
from oxide_components.errors import Form, is_argument
lazy from oxide_components.settings.parsing.stack_file import has_stack_settings

SETTING: Final = "deleteVolumes"


def settings_delete_volumes(urn: str, form: Form) -> bool | None:
    """Return what an update of the stack of `urn` would record, or None if that is not known."""
    if is_argument(SETTING, form):
        return None
    engine = engine_command()
    key = f"{project_of(urn)}:{SETTING}"
    # Unlike the stack's file, this includes the values from Pulumi.yaml and from environments.
    settings = pulumi_json(engine, "config", "--json", *engine.config_options)
    if settings is None:
        return None
    if key not in settings:
        return False if _has_settings(stack_of(urn), engine.config_file) else None
    entry = settings[key]
    if entry.get("secret"):
        entry = pulumi_json(engine, "config", "get", key, "--json", *engine.config_options) or {}
    if "value" not in entry:
        return None
    return SWITCHES.get(entry["value"].strip(" \t\n\"'").lower(), False)


def _has_settings(stack: str, config_file: str | None) -> bool:
    """A CI job can destroy a stack in a checkout that lacks the stack's file."""
    if config_file:
        return Path(config_file).is_file()
    project_file = find_project_file(Path.cwd())
    return project_file is not None and has_stack_settings(project_file.parent, stack)
