"""The lab, a new project's workflows and the manual have the same Pulumi and Python."""

import re
from pathlib import Path

from lab.tools.catalog import pinned
from oxide_components.commands.new.ci_files import add_ci_files
from oxide_components.common.facts.tools import OLDEST_PYTHON, PULUMI_VERSION
from scripts import tool_versions
from tests.support import ROOT


def test_the_lab_builds_the_tested_pulumi() -> None:
    module = "github.com/pulumi/pulumi/pkg/v3"

    assert pinned(module) == f"v{PULUMI_VERSION}", "see 'Dependencies' in CONTRIBUTING.md"


def test_the_workflows_install_the_tested_pulumi(tmp_path: Path) -> None:
    add_ci_files(tmp_path, "prod")

    script = (tmp_path / "ci" / "install-tools").read_text()
    assert re.findall(r"^pulumi=(.*)", script, re.MULTILINE) == [PULUMI_VERSION]


def test_the_package_and_a_projects_launcher_require_the_same_python() -> None:
    launcher = (ROOT / "template" / "bin" / "pulumi-resource-oxide").read_text()

    assert f'requires-python = ">={OLDEST_PYTHON}"' in (ROOT / "pyproject.toml").read_text()
    assert f"version_info >= ({OLDEST_PYTHON.major}, {OLDEST_PYTHON.minor})" in launcher


def test_readme_names_the_oldest_and_the_tested_pulumi() -> None:
    text = tool_versions.README.read_text()

    assert PULUMI_VERSION in text
    assert tool_versions.with_versions(text) == text, "run `python -m scripts.tool_versions`"
