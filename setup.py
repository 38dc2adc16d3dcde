"""The steps of the build that pyproject.toml cannot express."""

import os
import re
import runpy
import shutil
import subprocess
import time
import tomllib
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

ROOT = Path(__file__).parent
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
VERSION = runpy.run_path(str(ROOT / "oxide_components/engine/oxide_version.py"))["VERSION"]
MANUAL = (
    "README.md",
    "docs/*.md",
    "CHANGELOG.md",
    "SECURITY.md",
    "CONTRIBUTING.md",
    "lab/README.md",
    "examples/*/README.md",
)


class BuildWithFiles(build_py):
    """Adds the template and the locked versions for `oxide new`, and the pages for `oxide docs`."""

    def run(self) -> None:
        super().run()
        commands = Path(self.build_lib, "oxide_components", "commands")
        copy_template(commands / "new" / "files")
        copy_manual(commands / "pages")


def copy_template(target: Path) -> None:
    shutil.rmtree(target, ignore_errors=True)
    ignore = shutil.ignore_patterns("__pycache__")
    shutil.copytree(ROOT / "template", target / "template", ignore=ignore)
    shutil.copy(ROOT / "requirements.txt", target)


def copy_manual(target: Path) -> None:
    shutil.rmtree(target, ignore_errors=True)
    for page in (page for pattern in MANUAL for page in ROOT.glob(pattern)):
        copy = target / page.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(page, copy)


def description() -> str:
    """Return README.md with absolute links, because PyPI has none of the other files."""
    repository = PROJECT["urls"]["Repository"]
    text = (ROOT / "README.md").read_text("utf-8")
    # A /blob/ URL is a web page, even for a picture.
    text = re.sub(r"(?<=\]\()(?=docs/images/)", f"{repository}/raw/v{VERSION}/", text)
    return re.sub(r"(?<=\]\()(?![a-z]+:|#)", f"{repository}/blob/v{VERSION}/", text)


def version_suffix() -> str:
    """
    Return what follows the version number, such as `.dev0+20270101080000.g4e4f1925`.

    `.dev0` sorts before the release. The commit's time and hash make pip install another commit,
    which it would skip if the version were the same.
    """
    is_released = f"\n## {VERSION} " in (ROOT / "CHANGELOG.md").read_text("utf-8")
    stage = "" if is_released else ".dev0"
    if not (ROOT / ".git").exists():
        return stage
    command = ["git", "-C", ROOT, "log", "-1", "--no-show-signature", "--format=%ct %H"]
    try:
        seconds, commit = subprocess.check_output(command, text=True).split()
    except (OSError, subprocess.CalledProcessError):
        return stage
    # A release sets the commit's time. Nix sets another in each shell.
    if os.getenv("SOURCE_DATE_EPOCH") == seconds:
        return ""
    timestamp = time.strftime("%Y%m%d%H%M%S", time.gmtime(int(seconds)))
    return f"{stage}+{timestamp}.g{commit[:8]}"


setup(
    version=VERSION,
    cmdclass={"build_py": BuildWithFiles},
    long_description=description(),
    long_description_content_type="text/markdown",
    options={"egg_info": {"tag_build": suffix}} if (suffix := version_suffix()) else {},
)
