"""Suggested `oxide` commands can be pasted, wherever the text leaves the process."""

import sys
from pathlib import Path

import pytest

from oxide_components.commands.advice import for_stack
from oxide_components.common.process.progress import log_warning, on_terminal
from oxide_components.errors import OxideError, Problem
from oxide_components.messages import own_command
from oxide_components.messages.own_command import command, installed_command, spelled
from oxide_components.messages.redaction import show
from oxide_components.provider.bootstrap.api_gate import ApiGate, ApiGateLifeCycle
from tests.support.certificates import kubeconfig, talosconfig
from tests.support.fakes.commands.surveyed_cluster import SurveyedCluster
from tests.support.fakes.pulumi.engine import Engine, FailedError


def _touch(file: Path) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.touch()


@pytest.fixture(autouse=True)
def project(_fixed_command_name: None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A project that has Oxide only in its virtual environment."""
    for name in ("Pulumi.yaml", ".venv/bin/oxide"):
        _touch(tmp_path / name)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "prefix", str(tmp_path / ".venv"))
    monkeypatch.setattr(own_command, "command", command)
    return tmp_path


def test_the_path_depends_on_the_project_and_the_working_directory(
    project: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert command() == ".venv/bin/oxide"
    _touch(project / "bin/oxide")
    assert command() == "bin/oxide"
    monkeypatch.chdir(project / ".venv")
    assert command() == "../bin/oxide"


def test_the_path_of_poetrys_cache_is_not_shown(
    project: Path, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    _touch(project / "poetry.lock")
    assert command() == ".venv/bin/oxide"

    cache = tmp_path_factory.mktemp("cache")
    _touch(cache / "bin/oxide")
    monkeypatch.setattr(sys, "prefix", str(cache))

    assert command() == installed_command(project) == "poetry run oxide"


@pytest.mark.parametrize(
    "message",
    [
        "run `{} replace a b`, or `{} status`",
        'run `eval "$({} access)"`, then `{} diagnose`',
        "`talosctl patch machineconfig --patch-file <({} secrets)`",
        'the value "cut off... is wrong; run `eval "$({} access)"`',
    ],
)
@pytest.mark.parametrize("written", ["oxide", "bin/oxide", ".venv/bin/oxide"])
def test_suggested_commands_get_the_path_of_the_executable(message: str, written: str) -> None:
    assert spelled(message.replace("{}", written)) == message.replace("{}", ".venv/bin/oxide")


@pytest.mark.parametrize(
    "message",
    [
        f"the label {show('see `oxide status`')} is not valid",
        "`pulumi config set note '<(oxide status)'`",
        "the `oxide` command, oxide:workers and the pod oxide status",
    ],
)
def test_text_that_is_not_a_suggested_command_is_unchanged(message: str) -> None:
    assert spelled(message) == message


def test_the_stack_and_the_cluster_are_added_where_they_are_accepted() -> None:
    assert for_stack("`oxide diagnose`, `oxide recover`", "prod", "blue") == (
        "`.venv/bin/oxide diagnose --stack prod --cluster blue`, "
        "`.venv/bin/oxide recover --stack prod`"
    )


def test_status_and_diagnose_use_the_path_of_the_executable(demo: SurveyedCluster) -> None:
    demo.outputs["talosconfig"] = talosconfig(3)

    assert 'eval "$(.venv/bin/oxide access)"' in demo.findings()["credentials"]
    assert "Run `.venv/bin/oxide diagnose`" in demo.run("status", "--timeout=20")[1]


def test_warnings_and_setting_errors_use_the_path_of_the_executable(
    capsys: pytest.CaptureFixture[str],
) -> None:
    with on_terminal():
        log_warning(None, "see `oxide status`")

    assert capsys.readouterr().err == "warning: see `.venv/bin/oxide status`\n"
    assert Problem("a", "b", "is c", "run `oxide secrets`").text().endswith("/oxide secrets`")


@pytest.mark.parametrize("step", ["check", "create"])
def test_resource_errors_use_the_path_of_the_executable(
    monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    def fail(*_: object) -> list[str]:
        if step == "check":
            return ["run `oxide recover`"]
        raise OxideError("run `oxide recover`")

    monkeypatch.setattr(ApiGateLifeCycle, step, fail)
    with pytest.raises(FailedError, match=r"run `\.venv/bin/oxide recover`"):
        Engine(ApiGate).up({"cluster_name": "demo", "kubeconfig": kubeconfig(300)})


def test_chained_commands_and_the_destroy_get_the_stack() -> None:
    advice = "`hcloud server reset 1 && oxide replace a`, or `pulumi state unprotect --all`"

    assert for_stack(advice, "prod").count(" --stack prod") == 2
