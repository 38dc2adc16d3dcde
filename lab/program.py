"""Copies the Oxide program into a separate Pulumi project, and reads project names."""

import shutil
from pathlib import Path

import yaml

from lab.paths import ROOT


def copy_program(project: Path) -> None:
    """Put the Oxide program into an empty directory, which becomes a project of its own."""
    for file in ("Pulumi.yaml", "__main__.py", "requirements.txt"):
        shutil.copy(ROOT / file, project / file)
    for folder in ("oxide_components", "bin", "lab", ".venv"):
        (project / folder).symlink_to(ROOT / folder)


def project_name(project: Path) -> str:
    """Returns the name that Pulumi knows a project by."""
    return str(yaml.safe_load((project / "Pulumi.yaml").read_text())["name"])
