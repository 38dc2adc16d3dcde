"""
Warns if Pulumi is unlikely to find Oxide's provider plugin. Pulumi's own error message for a
missing plugin does not say how to fix the problem.
"""

import os
import shutil
import sysconfig
from pathlib import Path
from typing import Any

import pulumi

from oxide_components.common.formats.project_file import (
    find_project_file,
    has_oxide_package,
    oxide_entry,
    read_project,
)
from oxide_components.errors import OxideError
from oxide_components.messages.own_command import installed_command

_PLUGIN = "pulumi-resource-oxide"


def warn_of_missing_plugin() -> None:
    """
    Log a warning if Oxide's plugin is neither declared in Pulumi.yaml nor installed.

    It is only a warning, because Pulumi can also find a plugin in ways that are not checked here.
    """
    root = pulumi.get_root_directory()
    try:
        file = find_project_file(Path(root)) if root else None
        reason = _missing_part(file) if file else None
    except OSError, OxideError:
        return
    if reason:
        pulumi.log.warn(f"{reason}; run `{installed_command(Path(root))} init`")


def _missing_part(file: Path) -> str | None:
    project = read_project(file)
    if entry := oxide_entry(project):
        launcher = Path(str(entry.get("path") or ""), _PLUGIN)
        # Pulumi can also run a plugin from its source code.
        is_source = (file.parent / launcher).with_name("PulumiPlugin.yaml").exists()
        if is_source or os.access(file.parent / launcher, os.X_OK):
            return None
        return f"the launcher of Oxide's plugin, {launcher}, is missing or not executable"
    if has_oxide_package(project) or _is_installed(_path_of_engine(file, project)):
        return None
    return f"{file.name} does not declare Oxide's plugin ({_PLUGIN})"


def _path_of_engine(file: Path, project: dict[str, Any]) -> str:
    """Return PATH without the virtual environment that Pulumi activates only for the program."""
    path = os.environ.get("PATH", "")
    first, _, others = path.partition(os.pathsep)
    is_own = Path(first).resolve() == Path(sysconfig.get_path("scripts")).resolve()
    return others if is_own and _is_activated_by_pulumi(file, project) else path


def _is_activated_by_pulumi(file: Path, project: dict[str, Any]) -> bool:
    match project.get("runtime"):
        case {"options": {"virtualenv": str()} | {"toolchain": "uv" | "poetry"}}:
            return True
        case {"options": {"toolchain": "pip"}}:
            return False
    locks = (folder / name for folder in file.parents for name in ("uv.lock", "poetry.lock"))
    return any(map(Path.exists, locks))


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


def _is_installed(path: str | None = None) -> bool:
    home = Path(os.environ.get("PULUMI_HOME") or "~/.pulumi").expanduser()
    return bool(shutil.which(_PLUGIN, path=path)) or any(home.glob("plugins/resource-oxide-*"))
