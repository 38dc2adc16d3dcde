"""Whether Pulumi will find Oxide's plugin: its own error does not say where the plugin comes from."""

import os
import shutil
from pathlib import Path

import pulumi
import yaml

_PLUGIN = "pulumi-resource-oxide"


def warn_of_missing_plugin() -> None:
    """Say what the project lacks. Pulumi has more ways to find a plugin, so that this refuses nothing."""
    try:
        project = yaml.safe_load(Path(pulumi.get_root_directory(), "Pulumi.yaml").read_text())
        named = [one["name"] for one in project.get("plugins", {}).get("providers", ())]
        named += project.get("packages", ())
    except (OSError, TypeError, KeyError, AttributeError, yaml.YAMLError):
        return
    home = Path(os.environ.get("PULUMI_HOME") or "~/.pulumi").expanduser()
    if "oxide" in named or shutil.which(_PLUGIN) or any(home.glob("plugins/resource-oxide-*")):
        return
    pulumi.log.warn(
        f"Pulumi.yaml does not name Oxide's plugin ({_PLUGIN}), which is installed with the package. "
        f"Create the script bin/{_PLUGIN} (docs/project.md, 'The files'), and add:\n"
        "plugins:\n  providers:\n    - name: oxide\n      path: bin"
    )
