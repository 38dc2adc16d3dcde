"""
Warns if Pulumi is unlikely to find Oxide's provider plugin. Pulumi's own error message for a
missing plugin does not say how to fix the problem.
"""

import os
import shutil
import sysconfig
from pathlib import Path

import pulumi

from oxide_components.common.formats import go_yaml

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
    if "oxide" in named or _is_installed():
        return
    pulumi.log.warn(
        f"Pulumi.yaml does not declare Oxide's plugin ({_PLUGIN}), which is installed with the "
        f"package. Create the script bin/{_PLUGIN} (docs/project.md, 'The files'), and "
        "add:\nplugins:\n  providers:\n    - name: oxide\n      path: bin"
    )


def explain_missing_plugin(provider: pulumi.ProviderResource) -> None:
    """
    In an inline program, add the fix to the engine's error if the provider cannot be registered.

    Such a program cannot warn in advance: it knows neither its workspace nor the engine's PATH.
    """

    def explain(error: Exception) -> str:
        scripts = sysconfig.get_path("scripts")
        pulumi.log.error(
            f"if Pulumi has not found the plugin {_PLUGIN}, add {scripts} to PATH, or to PATH in "
            "the workspace's env_vars (docs/project.md#automation-api)"
        )
        raise error

    if not pulumi.get_root_directory() and not _is_installed():
        provider.urn.recover(explain)


def _is_installed() -> bool:
    home = Path(os.environ.get("PULUMI_HOME") or "~/.pulumi").expanduser()
    return bool(shutil.which(_PLUGIN)) or any(home.glob("plugins/resource-oxide-*"))
