"""The files that `pulumi new` copies work with the release that it installs."""

import re
import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest
import yaml

from oxide_components import plugin, testing
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support import ROOT
from tests.support.released import LAST, by_number
from tests.support.stack_values import raw
from tests.support.template import TEMPLATE_POD_CIDR

TEMPLATE = ROOT / "template"


def test_the_template_and_the_documents_install_the_clone() -> None:
    """The repository has no tags, and a clone can be newer than the last release."""
    text = (TEMPLATE / "pyproject.toml").read_text()
    sources = re.findall(r'^[ "]*oxide-components @ ([^"\n]*)', text, re.MULTILINE)

    assert sources == ["file:///path/to/your/clone"]
    assert sources[0] in (ROOT / "docs" / "project.md").read_text()


def test_the_checkout_is_no_older_than_the_last_release_and_has_one_version() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]

    assert "version" in project["dynamic"]
    assert by_number(plugin.VERSION) >= by_number(LAST)


def test_a_clone_runs_the_same_program_as_a_new_project() -> None:
    assert (ROOT / "__main__.py").read_text() == (TEMPLATE / "__main__.py").read_text()


def test_the_manual_shows_the_templates_program() -> None:
    _, _, program = (TEMPLATE / "__main__.py").read_text().partition("\n\n")
    program, _, _ = program.partition("\n#")

    assert f"```python\n{program}```" in (ROOT / "docs" / "project.md").read_text()


def test_the_template_defaults_to_an_ha_cluster_with_ccm_and_csi() -> None:
    project = yaml.safe_load((TEMPLATE / "Pulumi.yaml").read_text())
    questions = project["template"]["config"]
    answers = {
        key: question["default"] for key, question in questions.items() if "default" in question
    }
    settings = {key: value for key, value in project["config"].items() if ":" not in key}
    config = ClusterConfig.parse(raw({**settings, **answers}))

    assert questions.keys() - answers.keys() == {"hcloud:token"}
    assert (config.control_planes, config.workers) == (3, 2)
    assert config.addons.cloud_controller
    assert config.addons.csi
    assert config.warnings == ()


@pytest.mark.parametrize(
    "folder", [ROOT, TEMPLATE, *sorted(ROOT.glob("examples/*/"))], ids=lambda folder: folder.name
)
def test_an_object_without_a_provider_cannot_reach_the_shells_cluster(folder: Path) -> None:
    config = yaml.safe_load((folder / "Pulumi.yaml").read_text())["config"]

    assert config["pulumi:disable-default-providers"] == {"value": ["kubernetes"]}


@pytest.mark.parametrize("folder", [ROOT, TEMPLATE], ids=["checkout", "template"])
def test_scripts_run_in_wsl_after_a_checkout_by_git_for_windows(
    folder: Path, tmp_path: Path
) -> None:
    """A shebang line fails if it ends with a carriage return."""
    shutil.copytree(folder / "bin", tmp_path / "bin")
    shutil.copy(folder / ".gitattributes", tmp_path)
    windows = ["git", "-C", tmp_path, "-c", "core.autocrlf=true", "-c", "core.eol=crlf"]
    for command in (["init", "-q"], ["add", "."], ["checkout-index", "-a", "--prefix=out/"]):
        subprocess.run([*windows, *command], check=True, capture_output=True)

    for script in (folder / "bin").iterdir():
        assert (tmp_path / "out" / "bin" / script.name).read_bytes() == script.read_bytes()


def test_the_templates_comment_declares_an_object_in_the_cluster() -> None:
    program = (TEMPLATE / "__main__.py").read_text().replace("\n#     ", "\n")

    run = testing.run(lambda: exec(program, {}), config={"adminCidrs": ["203.0.113.7"]})  # noqa: S102

    assert run.of_type("kubernetes:core/v1:Namespace")


def test_every_stack_of_a_new_project_has_room_for_100_nodes() -> None:
    config = ClusterConfig.parse({"podCidr": TEMPLATE_POD_CIDR, "workers": "97"})

    assert config.control_planes + config.workers == 100
    assert config.warnings == ()
