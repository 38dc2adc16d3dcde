"""Why Pulumi cannot open a stack. tests/lab/programs/test_stack_access.py has the real CLI."""

import json
import sys

import pytest

from oxide_components.clients.pulumi_errors import explanation, reason_in
from oxide_components.cluster.state import preview


def test_the_reason_is_the_whole_error_without_warnings_or_credentials():
    stderr = (
        "warning: a\nerror: cannot open\n  s3://me:planted@host\nwarning: A new version\nRun x\n"
    )

    assert explanation(reason_in(stderr)) == "Pulumi: cannot open s3://[secret]@host"


@pytest.mark.parametrize("is_project", [True, False])
def test_outside_the_project_the_error_suggests_a_cd_command(tmp_path, monkeypatch, is_project):
    project = tmp_path / "my prod"
    project.mkdir()
    if is_project:
        (project / "Pulumi.yaml").touch()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "prefix", str(project / ".venv"))

    assert ("`cd 'my prod'`" in explanation("no Pulumi.yaml project file found")) == is_project


def test_settings_that_are_too_large_to_start_a_process_are_explained():
    error = "problem executing program: fork/exec /prod/.venv/bin/python: argument list too long"
    output = json.dumps({"diagnostics": [{"severity": "error", "message": f"error: {error}"}]})

    for message in (explanation(error), preview.read(output).refusals[0]):
        assert error in message
        assert "128 KiB" in message
        assert "read it from a file" in message
    assert "128 KiB" not in explanation("fork/exec python: no such file or directory")


@pytest.mark.parametrize(("shell", "flags"), [("/bin/zsh", "-rs"), ("/usr/bin/fish", "-gsx")])
def test_the_passphrase_is_read_with_the_flags_of_the_users_shell(monkeypatch, shell, flags):
    monkeypatch.setenv("SHELL", shell)

    assert f"`read {flags} PULUMI_CONFIG_PASSPHRASE" in explanation("passphrase must be set")
