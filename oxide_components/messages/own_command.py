"""
Spells the `oxide` command in messages so that users can paste it.

Messages are written with a plain `oxide`. `spelled` is called where text leaves the process.
"""

import os
import re
import shlex
import sys
from pathlib import Path
from typing import Final

_WITH_POETRY: Final = "poetry run oxide"

_QUOTED_OR_COMMAND: Final = re.compile(
    r"""(?<!\S)"(?:[^"\\\n]|\\.)*"(?![^\s,;:.])|`pulumi config set [^`]*`"""
    r"""|(`|&& |eval "\$\(|<\()(?:bin/)?oxide(?= [a-z])"""
)
"""Matches the start of a command as group 1, and users' values, which must not change."""


def command() -> str:
    """Return the `oxide` command, as typed in the working directory."""
    here = Path.cwd()
    folders = (here, *here.parents)
    project = next((folder for folder in folders if (folder / "Pulumi.yaml").exists()), here)
    if _needs_poetry(project) and not (project / "bin/oxide").exists():
        return _WITH_POETRY
    programs = (
        path for root in (project, Path(sys.prefix)) if (path := root / "bin/oxide").exists()
    )
    return shlex.quote(os.path.relpath(next(programs, "oxide")))


def installed_command(directory: Path) -> str:
    """Return the package's own `oxide`, as typed in `directory`. It works without the launcher."""
    if _needs_poetry(directory):
        return _WITH_POETRY
    script = Path(sys.prefix, "bin", "oxide")
    if not script.exists():
        return "oxide"
    is_inside = script.is_relative_to(directory)
    return shlex.quote(str(script.relative_to(directory) if is_inside else script))


def _needs_poetry(project: Path) -> bool:
    """Return whether the virtual environment is in Poetry's cache, whose path differs by user."""
    roots = [root for root in (project, *project.parents) if (root / "poetry.lock").exists()]
    return bool(roots) and not Path(sys.prefix).is_relative_to(roots[0])


def spelled(message: str) -> str:
    """Replace `oxide` with its path in the commands that a message suggests."""
    return _QUOTED_OR_COMMAND.sub(
        lambda match: match[1] + command() if match[1] else match[0], message
    )
