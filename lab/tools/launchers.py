"""Scripts that are installed in place of programs."""

import os
import shutil
from pathlib import Path

from lab import paths
from lab.tools.build import source

_INSTALLER = """#!/bin/sh
# Installs the program that belongs here when it is first used, and gives way to it.
root=$(dirname "$(readlink -f "$0")")/{root}
(cd "$root" && .venv/bin/python -m lab install {tool}) >&2 && exec "$0" "$@"
"""


def place_installer(file: Path, tool: str) -> None:
    """Writes a script that installs `tool`, of which `file` is a part, when it is first used."""
    file.parent.mkdir(parents=True, exist_ok=True)
    _write(file, _INSTALLER.format(root=os.path.relpath(paths.ROOT, file.parent), tool=tool))


def place_program_starter() -> None:
    """
    Copies the script that `pulumi-language-python` starts programs with from the SDK's Go module.
    """
    starter = paths.BIN / "pulumi-language-python-exec"
    module = paths.ROOT / "lab"
    if starter.exists() and starter.stat().st_mtime > (module / "go.mod").stat().st_mtime:
        return
    sdk = source("github.com/pulumi/pulumi/sdk/v3", module)
    starter.unlink(missing_ok=True)
    shutil.copyfile(sdk / "python" / "cmd" / starter.name, starter)


def _write(file: Path, text: str) -> None:
    if file.is_symlink() or not file.exists() or file.read_bytes() != text.encode():
        file.unlink(missing_ok=True)
        file.write_text(text)
        file.chmod(0o755)
