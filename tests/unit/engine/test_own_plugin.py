"""A project that does not declare Oxide's plugin gets instructions for adding it."""

from pathlib import Path

import pulumi
import pytest

from oxide_components.engine.own_plugin import warn_of_missing_plugin


@pytest.mark.parametrize(
    ("project", "warned"),
    [
        ("name: x\nruntime: python\n", True),
        ("name: x\nplugins: {providers: [{name: other, path: bin}]}\n", True),
        ("name: x\nplugins: {providers: [{name: oxide, path: .venv/bin}]}\n", False),
        ("name: x\npackages: {oxide: .venv/bin/pulumi-resource-oxide}\n", False),
        ("", False),
        (": no [ YAML", False),
    ],
)
def test_a_project_without_the_plugin_is_told_what_to_add(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, project: str, warned: bool
) -> None:
    said: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", said.append)
    monkeypatch.setattr(pulumi, "get_root_directory", lambda: str(tmp_path))
    monkeypatch.setenv("PATH", "")
    monkeypatch.setenv("PULUMI_HOME", str(tmp_path))
    (tmp_path / "Pulumi.yaml").write_text(project)
    warn_of_missing_plugin()

    assert ["path: bin" in text for text in said] == ([True] if warned else [])
