"""
Warns if Pulumi is unlikely to find Oxide's provider plugin. Pulumi's own error message for a
missing plugin does not say how to fix the problem.
"""

import os
import shutil
from pathlib import Path

import pulumi

from oxide_components.formats import go_yaml

_PLUGIN = "pulumi-resource-oxide"


def warn_of_missing_plugin() -> None:
    """
    Log a warning if Oxide's plugin is neither declared in Pulumi.yaml nor installed.

    It is only a warning, because Pulumi can also find a plugin in ways that are not checked here.
    """
    try:
        project = go_yaml.load(Path(pulumi.get_root_directory(), "Pulumi.yaml").read_text())
        named = [one["name"] for one in project.get("plugins", {}).get("providers", ())]
        named += project.get("packages", ())
    except (OSError, TypeError, KeyError, AttributeError, go_yaml.YAMLError):
        return
    home = Path(os.environ.get("PULUMI_HOME") or "~/.pulumi").expanduser()
    if "oxide" in named or shutil.which(_PLUGIN) or any(home.glob("plugins/resource-oxide-*")):
        return
    pulumi.log.warn(
        f"Pulumi.yaml does not declare Oxide's plugin ({_PLUGIN}), which is installed with the "
        f"package. Create the script bin/{_PLUGIN} (docs/project.md, 'The files'), and "
        "add:\nplugins:\n  providers:\n    - name: oxide\n      path: bin"
    )
