"""Warns if the stack has Oxide's settings, but the program reads none of them."""

import json
from contextlib import suppress
from pathlib import Path

import pulumi

from oxide_components.common.formats.paths import value_at
from oxide_components.common.formats.project_file import find_project_file, read_project
from oxide_components.engine.program_data import program_data
from oxide_components.engine.program_end import at_program_end
from oxide_components.engine.program_source import calling_files, may_read
from oxide_components.errors import OxideError
from oxide_components.settings.parsing.misplaced_keys import setting_paths
from oxide_components.settings.policy import never_failing, only_warns
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY


def warn_of_unread_settings() -> None:
    files = calling_files()
    run = program_data("unread_settings")
    if not files or run or not (paths := list(_chosen_settings())):
        return

    @never_failing()
    def warn() -> None:
        if not may_read(files, SETTINGS_BY_KEY):
            pulumi.log.warn(
                "These settings have no effect, because the program does not read them: "
                f"{', '.join(paths)}. Pass them to the components as arguments (docs/reference.md), "
                f"and remove them from Pulumi.{pulumi.get_stack()}.yaml or Pulumi.yaml. A new "
                'cluster can use them all with oxide.Cluster("cluster", oxide.load_config()).'
            )

    # By then, the program has imported all its modules.
    run["check"] = at_program_end(warn)


@only_warns
def _chosen_settings() -> list[str]:
    """Return the paths of the stack's settings, without the defaults that Pulumi.yaml declares."""
    project = {}
    with suppress(OSError, OxideError):
        if file := find_project_file(Path.cwd()):
            project = read_project(file)
    paths = []
    for key in SETTINGS_BY_KEY:
        value = pulumi.Config().get(key)
        default = value_at(project, f"config.{key}.default")
        if value not in (default, json.dumps(default, separators=(",", ":"), default=str)):
            paths += setting_paths(key, value)
    return paths
