"""Warns if the stack has Oxide's settings, but the program reads none of them."""

import pulumi

from oxide_components.engine.program_data import program_data
from oxide_components.engine.program_end import at_program_end
from oxide_components.engine.program_source import calling_files, may_read
from oxide_components.settings.parsing.misplaced_keys import setting_paths
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY


def warn_of_unread_settings() -> None:
    config = pulumi.Config()
    paths = [path for key in SETTINGS_BY_KEY for path in setting_paths(key, config.get(key))]
    files = calling_files()
    run = program_data("unread_settings")
    if not paths or not files or run:
        return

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
