"""A project that does not declare Oxide's plugin gets instructions for adding it."""

import sysconfig
from pathlib import Path

import pulumi
import pytest

from oxide_components.engine.own_plugin import warn_of_missing_plugin

MANAGED = "name: x\nruntime: {name: python, options: {virtualenv: .venv}}\n"


@pytest.fixture
def warnings(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[str]:
    logged: list[str] = []
    scripts = tmp_path / ".venv" / "bin"
    scripts.mkdir(parents=True)
    (scripts / "pulumi-resource-oxide").touch(0o755)
    monkeypatch.setattr(sysconfig, "get_path", lambda _: str(scripts))
    monkeypatch.setattr(pulumi.log, "warn", logged.append)
    monkeypatch.setattr(pulumi, "get_root_directory", lambda: str(tmp_path))
    monkeypatch.setenv("PATH", "")
    monkeypatch.setenv("PULUMI_HOME", str(tmp_path))
    return logged


@pytest.mark.parametrize("name", ["Pulumi.yaml", "Pulumi.yml"])
@pytest.mark.parametrize(
    ("project", "warned"),
    [
        ("name: x\nruntime: python\n", True),
        ("name: x\nplugins:\n", True),
        ("name: x\nplugins: {providers: [{name: other, path: bin}]}\n", True),
        ("name: x\nplugins: {providers: [{name: oxide, path: bin}]}\n", True),
        ("name: x\nplugins: {providers: [{name: oxide, path: .venv/bin}]}\n", False),
        ("name: x\npackages: {oxide: .venv/bin/pulumi-resource-oxide}\n", False),
        ("", False),
        (": no [ YAML", False),
    ],
)
def test_a_project_without_the_plugin_gets_a_warning_to_run_oxide_init(
    warnings: list[str], tmp_path: Path, name: str, project: str, warned: bool
) -> None:
    (tmp_path / name).write_text(project)
    warn_of_missing_plugin()

    assert ["oxide init`" in text for text in warnings] == ([True] if warned else [])


@pytest.mark.parametrize(
    ("project", "activations", "warned"),
    [(MANAGED, 1, True), (MANAGED, 2, False), ("name: x\nruntime: python\n", 1, False)],
    ids=["by Pulumi", "by both", "by the user"],
)
def test_a_virtualenv_that_only_pulumi_activates_gets_the_plugin_warning(
    warnings, monkeypatch, tmp_path, project, activations, warned
):
    monkeypatch.setenv("PATH", f"{tmp_path}/.venv/bin:" * activations + "/nowhere")
    (tmp_path / "Pulumi.yaml").write_text(project)
    warn_of_missing_plugin()

    assert bool(warnings) == warned
