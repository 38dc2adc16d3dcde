"""Why Pulumi cannot open a stack. tests/lab/test_stack_access.py has the real CLI."""

import sys

import pytest

from oxide_components.commands.state.pulumi_errors import explanation, reason_in


def test_the_reason_is_the_whole_error_without_warnings_or_credentials():
    stderr = (
        "warning: a\nerror: cannot open\n  s3://me:planted@host\nwarning: A new version\nRun x\n"
    )

    assert explanation(reason_in(stderr)) == "Pulumi: cannot open s3://[secret]@host"


@pytest.mark.parametrize("is_project", [True, False])
def test_another_directory_gets_the_way_to_the_project(tmp_path, monkeypatch, is_project):
    project = tmp_path / "my prod"
    project.mkdir()
    if is_project:
        (project / "Pulumi.yaml").touch()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "prefix", str(project / ".venv"))

    assert ("`cd 'my prod'`" in explanation("no Pulumi.yaml project file found")) == is_project
