"""The checkout's package in the forms in which users install it."""

import shutil
import subprocess
import sys
from pathlib import Path

from oxide_components.commands.manual import pages
from tests.support import ROOT


def copied_package(folder: Path) -> Path:
    """Copy what the package is built from."""
    ignore = shutil.ignore_patterns("__pycache__")
    for name in ("oxide_components", "template"):
        shutil.copytree(ROOT / name, folder / name, ignore=ignore)
    for name in ("pyproject.toml", "setup.py", "MANIFEST.in", "requirements.txt", "LICENSE"):
        shutil.copy(ROOT / name, folder / name)
    for name in pages():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name)
    return folder


def wheel_of_checkout(folder: Path) -> Path:
    """Build the wheel in an empty folder."""
    uv("build", "--wheel", "--out-dir", folder, copied_package(folder / "source"))
    (wheel,) = folder.glob("*.whl")
    return wheel


def git_repository(folder: Path) -> Path:
    """Turn a folder into a repository with one commit."""
    for command in (["init", "--quiet"], ["add", "."], ["commit", "--quiet", "-m", "First"]):
        git(folder, *command)
    return folder


def git(folder: Path, *arguments: object) -> str:
    """Run Git in a folder, and return its output."""
    command = ["git", "-C", folder, "-c", "user.name=x", "-c", "user.email=x@x"]
    return subprocess.check_output([*command, *map(str, arguments)], text=True).strip()


def uv(*arguments: object) -> None:
    """Run the uv of the tests' virtualenv."""
    subprocess.run([sys.executable, "-m", "uv", *map(str, arguments), "--quiet"], check=True)
