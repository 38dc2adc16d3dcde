"""Copies of the projects in examples/, outside the checkout."""

import shutil
import sys
from pathlib import Path

from lab.instance import Lab

from .packages import ROOT, uv
from .stacks import Stack

EXAMPLES = ROOT / "examples"


def example_stack(lab: Lab, example: str, folder: Path, virtualenv: Path, name: str) -> Stack:
    """Return a stack, not yet created, in a copy of an example that uses this virtualenv."""
    project = shutil.copytree(EXAMPLES / example, folder / example)
    (project / ".venv").symlink_to(virtualenv)
    # `Stack.oxide` runs this script.
    shutil.copy(ROOT / "template" / "bin" / "oxide", project / "bin")
    return Stack(lab, project, name)


def virtualenv_with(wheel: Path, folder: Path) -> Path:
    """Create a virtualenv with this wheel. Its dependencies are those of the tests."""
    uv("venv", "--python", Path(sys.executable).resolve(), folder)
    install(wheel, folder)
    (site,) = folder.glob("lib/python*/site-packages")
    (dependencies,) = (ROOT / ".venv").glob("lib/python*/site-packages")
    (site / "dependencies.pth").write_text(str(dependencies))
    return folder


def install(wheel: Path, virtualenv: Path) -> None:
    """Install Oxide from a wheel, in place of any other version."""
    python = virtualenv / "bin" / "python"
    uv("pip", "install", "--no-deps", "--reinstall", "--python", python, wheel)
