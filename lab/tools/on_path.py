"""Finds compatible tools on PATH."""

import os
import shutil
import subprocess
from pathlib import Path

from lab import paths
from lab.tools.catalog import Executable, parse_version


def find(executable: Executable) -> Path | None:
    """Returns a program on PATH that is compatible with the pinned version, or None."""
    if not executable.version_arguments:
        return None
    other_folders = [
        folder
        for folder in os.environ.get("PATH", "").split(os.pathsep)
        if folder and Path(folder).resolve() != paths.BIN
    ]
    path = shutil.which(executable.file.name, path=os.pathsep.join(other_folders))
    if path is None:
        return None
    program = Path(path).resolve()
    if not all((program.parent / name).exists() for name in executable.companions):
        return None
    version = parse_version(_output_of(program, executable.version_arguments))
    return program if version is not None and executable.is_compatible(version) else None


def _output_of(program: Path, arguments: tuple[str, ...]) -> str:
    try:
        result = subprocess.run(
            [str(program), *arguments],
            capture_output=True,
            text=True,
            timeout=20,
            check=False,
            stdin=subprocess.DEVNULL,
        )
    except OSError, subprocess.TimeoutExpired:
        return ""
    return result.stdout
