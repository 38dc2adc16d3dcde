"""The steps of `oxide init`: check the project, then write the launcher and its entry."""

import os
import shlex
import shutil
import stat
import subprocess
from itertools import count
from pathlib import Path
from typing import Any, Final

from oxide_components.commands.new import dependency
from oxide_components.commands.new.scripts import Script
from oxide_components.common.formats.project_file import (
    find_project_file,
    has_oxide_package,
    oxide_entry,
    read_project,
)
from oxide_components.common.process.atomic_files import NewFile, write_files
from oxide_components.errors import OxideError
from oxide_components.messages.own_command import installed_command, spelled
from oxide_components.messages.redaction import show

from .default_provider import without_default_provider
from .plugin_entry import DIRECTORY, with_entry

_LAUNCHER: Final = "pulumi-resource-oxide"


def init() -> None:
    """Set up the plugin in the project of the working directory."""
    file = _project_file()
    project = read_project(file)
    if has_oxide_package(project):
        print(f"Nothing to change: {file} gets Oxide's plugin from packages.oxide.")
        return
    _check_runtime(file, project)
    declared = _declared_directory(file, project)
    launcher = Script((declared or file.parent / DIRECTORY) / _LAUNCHER, _original())
    _check_unedited(launcher)

    # The launcher comes first: Pulumi fails on an entry whose directory is missing.
    changes = [] if launcher.is_current else [launcher.replacement]
    if not declared:
        content = with_entry(file, project)
        # Only the first run adds this entry, so that a user can remove it.
        if not oxide_entry(project):
            content = without_default_provider(file, content)
        changes.append(NewFile(file, content, stat.S_IMODE(file.stat().st_mode)))
    if changes:
        _apply(changes)
    else:
        print(f"Nothing to change: {file} and {launcher.path} are up to date.")
    _warn_if_ignored(launcher.path)


def _project_file() -> Path:
    if file := find_project_file(Path.cwd()):
        return Path(os.path.relpath(file))
    fix = spelled("run this command in your Pulumi project, or create one with `oxide new prod`")
    raise OxideError(f"{Path.cwd()} has no Pulumi.yaml; {fix}")


def _check_runtime(file: Path, project: dict[str, Any]) -> None:
    runtime = project.get("runtime")
    name = runtime.get("name") if isinstance(runtime, dict) else runtime
    if name and name != "python":
        raise OxideError(
            f"{file}: runtime: {show(name)} is not python; add Oxide as a Pulumi package instead "
            "(docs/components.md#other-languages)"
        )


def _declared_directory(file: Path, project: dict[str, Any]) -> Path | None:
    """Return the directory that Oxide's entry names. None if the entry is missing or outdated."""
    path = (oxide_entry(project) or {}).get("path")
    if not path:
        return None
    root = file.parent.resolve()
    directory = file.parent / str(path)
    # Early manuals named the virtual environment, which a fresh clone does not have.
    if directory.parent.name in (".venv", "venv") or (directory.parent / "pyvenv.cfg").exists():
        return None
    if not directory.exists() and not directory.resolve().is_relative_to(root):
        raise OxideError(
            f"{file}: the path of the plugin oxide, {show(path)}, does not exist and is outside "
            f"the project; change it to {DIRECTORY}, and run the command again"
        )
    return directory


def _original() -> Path:
    # A checkout, and so an editable installation, has the template beside the package.
    files = dependency.FILES if dependency.FILES.is_dir() else dependency.SITE
    return files / "template" / "bin" / _LAUNCHER


def _check_unedited(launcher: Script) -> None:
    if not launcher.is_edited:
        return
    backups = (f"{launcher.path}.old{number or ''}" for number in count())
    backup = next(name for name in backups if not os.path.lexists(name))
    move = shlex.join(["mv", str(launcher.path), backup])
    raise OxideError(
        f"{launcher.path} differs from Oxide's launcher, so nothing was changed:\n"
        f"{launcher.difference()}\n"
        "To keep yours, list its directory as the path of oxide in the project's plugins.providers. "
        f"To use Oxide's launcher, run `{move} && {installed_command(Path.cwd())} init`."
    )


def _apply(changes: list[NewFile]) -> None:
    report = []
    for change in changes:
        _check_writable(change.path)
        report.append(f"{'Updated' if change.path.exists() else 'Created'} {change.path}")
    write_files(changes)
    print(*report, sep="\n")
    print("Commit the changes. Your program can now use Oxide's components (docs/project.md).")


def _check_writable(file: Path) -> None:
    directory = next(filter(os.path.lexists, file.parents))
    if not directory.is_dir():
        raise OxideError(
            f"{directory} is not a directory, so it cannot hold {file.name}; rename it"
        )
    for path in filter(Path.exists, (file, directory)):
        if not os.access(path, os.W_OK):
            raise OxideError(f"{path.resolve()} is read-only; make it writable")


def _warn_if_ignored(launcher: Path) -> None:
    """Many .gitignore files list `bin/`."""
    check = ["git", "check-ignore", "--quiet", "--", str(launcher)]
    if shutil.which("git") and not subprocess.call(check, stderr=subprocess.DEVNULL):
        fix = shlex.join(["git", "add", "--force", str(launcher)])
        print(f"warning: Git ignores {launcher}, which every clone needs; run `{fix}`")
