"""The lab, a new project's workflows and the manual have the same Pulumi."""

import re
from pathlib import Path

from lab.tools.catalog import pinned
from oxide_components.commands.new.ci_files import add_ci_files
from oxide_components.common.facts.tools import PULUMI_VERSION
from scripts import tool_versions


def test_the_lab_builds_the_tested_pulumi() -> None:
    module = "github.com/pulumi/pulumi/pkg/v3"

    assert pinned(module) == f"v{PULUMI_VERSION}", "see 'Dependencies' in CONTRIBUTING.md"


def test_the_workflows_install_the_tested_pulumi(tmp_path: Path) -> None:
    add_ci_files(tmp_path, "prod")

    script = (tmp_path / "ci" / "install-tools").read_text()
    assert re.findall(r"^pulumi=(.*)", script, re.MULTILINE) == [PULUMI_VERSION]


def test_readme_names_the_oldest_and_the_tested_pulumi() -> None:
    text = tool_versions.README.read_text()

    assert PULUMI_VERSION in text
    assert tool_versions.with_versions(text) == text, "run `python -m scripts.tool_versions`"
