"""
The command `oxide` before it reaches a cluster: cluster selection, and shell output on failure.
"""

import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from oxide_components.cluster.state.clusters import outputs_of
from oxide_components.commands.__main__ import main
from oxide_components.commands.advice import for_stack
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.errors import OxideError
from tests.support import ROOT

NEEDED = ("kubeconfig", "talosconfig")


def _cluster(name: str) -> dict[str, Any]:
    return {"kubeconfig": f"k-{name}", "talosconfig": "t", "join": {"name": name}}


BLUE = _cluster("prod-blue")
GREEN = _cluster("prod-green")


@pytest.mark.parametrize(
    ("exported", "cluster", "expected"),
    [
        (BLUE, None, BLUE),
        (BLUE, "prod-blue", BLUE),
        ({"blue": BLUE, "address": "x"}, None, BLUE),
        ({"blue": BLUE, "green": GREEN}, "green", GREEN),
        ({"blue": BLUE, "green": GREEN}, "prod-green", GREEN),
        ({**BLUE, "green": GREEN}, "green", GREEN),
        ({**BLUE, "green": GREEN}, "prod-blue", {**BLUE, "green": GREEN}),
        ({**BLUE, "green": GREEN}, None, {**BLUE, "green": GREEN}),
    ],
)
def test_a_cluster_is_found_however_its_outputs_are_exported(
    exported: dict[str, Any], cluster: str | None, expected: dict[str, Any]
) -> None:
    assert outputs_of(exported, cluster, NEEDED) == expected


@pytest.mark.parametrize(
    ("exported", "cluster", "message"),
    [
        ({}, None, "no output kubeconfig; run `pulumi up`"),
        ({"blue": BLUE, "green": GREEN}, None, "select one: --cluster blue, --cluster green"),
        ({"blue": BLUE}, "red", "no cluster red; select one: --cluster blue"),
        (BLUE, "red", '`pulumi.export("red", red.outputs)`'),
    ],
)
def test_a_missing_or_ambiguous_cluster_is_rejected_with_the_fix(
    exported: dict[str, Any], cluster: str | None, message: str
) -> None:
    with pytest.raises(OxideError) as raised:
        outputs_of(exported, cluster, NEEDED)
    assert message in str(raised.value)


@pytest.mark.slow
@pytest.mark.parametrize("arguments", ["access", "access --stak prod"])
def test_eval_of_a_failed_access_fails_and_clears_the_credentials(
    arguments: str, tmp_path: Path
) -> None:
    script = f'eval "$("{ROOT}/bin/oxide" {arguments})"; echo "$? $KUBECONFIG $TALOSCONFIG"'
    # pulumi is not on PATH.
    environment = {"PATH": "/usr/bin:/bin", "HOME": str(tmp_path), "KUBECONFIG": "of-yesterday"}
    process = subprocess.run(
        ["sh", "-c", script], env=environment, cwd=tmp_path, capture_output=True, text=True
    )

    assert process.stdout == "1 /dev/null /dev/null\n"
    assert "oxide" in process.stderr


@pytest.mark.parametrize("source", ["bin", "template/bin"])
def test_eval_of_access_fails_if_oxide_is_not_installed(source: str, tmp_path: Path) -> None:
    shutil.copytree(ROOT / source, tmp_path / "bin")
    process = subprocess.run(
        ["sh", "-c", 'eval "$(bin/oxide access)"; echo "$? $KUBECONFIG"'],
        cwd=tmp_path,
        capture_output=True,
        text=True,
    )

    assert process.stdout == "1 /dev/null\n"
    assert "run `pulumi install`" in process.stderr


def test_bin_oxide_works_with_cdpath_set() -> None:
    process = subprocess.run(
        ["bin/oxide", "--version"],
        env={**os.environ, "CDPATH": str(ROOT)},
        cwd=ROOT,
        capture_output=True,
        text=True,
    )

    assert process.stdout.startswith("oxide ")


def test_recover_outside_a_project_fails_before_the_prompt(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    pulumi = tmp_path / "pulumi"
    pulumi.write_text("#!/bin/sh\necho 'error: no Pulumi.yaml project file found' >&2\nexit 255\n")
    pulumi.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")

    assert main(["recover"]) == 1
    output = capsys.readouterr()
    assert "not in a Pulumi project" in output.err
    assert output.out == ""


@pytest.mark.parametrize("command", ["access", "secrets"])
def test_an_error_names_the_given_stack_in_its_fix(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    tmp_path: Path,
    command: str,
) -> None:
    pulumi = tmp_path / "pulumi"
    pulumi.write_text("#!/bin/sh\necho '{}'\n")
    pulumi.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)

    assert main([command, "--stack", "staging"]) == 1
    assert "run `pulumi up --stack staging`" in capsys.readouterr().err


def test_the_stack_is_added_once_to_each_command_that_changes_it() -> None:
    advice = "Set `pulumi config set --secret hcloud:token`, or run `pulumi refresh`"
    expected = (
        "Set `pulumi config set --stack staging --secret hcloud:token`, or run "
        "`pulumi refresh --stack staging`"
    )

    assert for_stack(advice, None) == advice
    assert for_stack(advice, "staging") == for_stack(expected, "staging") == expected


def test_ctrl_c_lets_pulumi_exit_by_itself(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If it were killed, it would leave the stack locked."""
    pulumi = tmp_path / "pulumi"
    pulumi.write_text("#!/bin/sh\nkill -INT $PPID\nsleep 0.5\nexit 7\n")
    pulumi.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)

    assert PulumiCli(None).show("up") == 7
