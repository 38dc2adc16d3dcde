"""What each command says if the real Pulumi cannot open the stack. No cluster is needed."""

import json
import os
import pty
import re
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from lab import paths
from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.commands.access import NO_ACCESS
from tests.support import ROOT

OXIDE = [sys.executable, "-m", "oxide_components.commands"]
QUESTION = "Passphrase of the stack (hidden): "
PASSPHRASE = "planted phrase"


def _environment(project: Path) -> dict[str, str]:
    return {
        "PATH": f"{paths.BIN}:{os.environ['PATH']}",
        "HOME": str(project),
        "PYTHONPATH": str(ROOT),
        "PULUMI_BACKEND_URL": f"file://{project}",
        "PULUMI_DISABLE_AUTOMATIC_PLUGIN_ACQUISITION": "true",
        "PULUMI_SKIP_UPDATE_CHECK": "true",
    }


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A project whose stack has a secret in its state, but no cluster."""
    directory = tmp_path_factory.mktemp("locked")
    runtime = {"name": "python", "options": {"virtualenv": sys.prefix}}
    (directory / "Pulumi.yaml").write_text(json.dumps({"name": "prod", "runtime": runtime}))
    program = "import pulumi\npulumi.export('word', pulumi.Output.secret('hush'))\n"
    (directory / "__main__.py").write_text(program)
    variables = _environment(directory) | {"PULUMI_CONFIG_PASSPHRASE": PASSPHRASE}
    for command in ("stack init prod", "config set --secret own:key hush", "up -fy"):
        subprocess.run(["pulumi", *command.split()], cwd=directory, env=variables, check=True)
    return directory


def _on_terminal(project: Path, command: str, answer: str) -> str:
    """Return what the terminal shows while a shell captures the command's standard output."""
    terminal, device = pty.openpty()
    screen = ""
    with subprocess.Popen(
        ["setsid", "--ctty", *OXIDE, *command.split()],
        cwd=project,
        env=_environment(project),
        stdin=device,
        stdout=subprocess.DEVNULL,
        stderr=device,
    ):
        os.close(device)
        # Reading a closed terminal raises an error.
        with suppress(OSError):
            while output := os.read(terminal, 4096):
                screen += output.decode()
                if screen.endswith(QUESTION):
                    os.write(terminal, answer.encode())
    os.close(terminal)
    return screen


@pytest.mark.parametrize(
    ("command", "answer", "message"),
    [
        ("access", f"{PASSPHRASE}\n", "the stack has no cluster yet; run `pulumi up`"),
        ("status", f"{PASSPHRASE}\n", "the stack has no cluster yet; run `pulumi up`"),
        ("config", f"{PASSPHRASE}\n", "the program declares no Oxide nodes"),
        ("access", "planted typo\n", "that is not the stack's passphrase"),
        ("plan", "planted typo\n", "that is not the stack's passphrase"),
        ("diagnose", "\x03", ""),
    ],
)
def test_a_command_prompts_once_for_the_passphrase(
    project: Path, command: str, answer: str, message: str
) -> None:
    screen = _on_terminal(project, command, answer)

    assert screen.count(QUESTION) == 1, screen
    assert message in screen
    assert len(screen.splitlines()) <= 2
    assert "planted" not in screen


@pytest.mark.parametrize(("answer", "code"), [("yes", 0), ("no", 1)])
def test_recover_prompts_for_confirmation_after_each_preview(
    project: Path, answer: str, code: int
) -> None:
    terminal, device = pty.openpty()
    os.write(terminal, f"yes\nyes\n{answer}\n".encode())
    with running(Settings(token=TOKEN)) as root:
        hetzner = {"HCLOUD_TOKEN": TOKEN, "HCLOUD_ENDPOINT": f"{root}/v1"}
        process = subprocess.run(
            [*OXIDE, "recover"],
            cwd=project,
            env=_environment(project) | hetzner | {"PULUMI_CONFIG_PASSPHRASE": PASSPHRASE},
            stdin=device,
            capture_output=True,
            text=True,
        )
    os.close(device)
    os.close(terminal)

    assert process.returncode == code, process.stderr
    steps = re.findall("Previewing|Type yes to run|Refreshing|Updating", process.stdout)
    asked = ["Previewing", "Type yes to run"]
    assert steps == [*asked, "Refreshing", *asked, *([] if code else ["Updating"])]


@pytest.mark.parametrize(
    ("variables", "fix"),
    [
        ({}, "need their passphrase; run `read -rs PULUMI_CONFIG_PASSPHRASE"),
        ({"PULUMI_CONFIG_PASSPHRASE": "typo"}, "PULUMI_CONFIG_PASSPHRASE is not the stack's"),
        ({"PULUMI_HOME": "new-home"}, "run `pulumi stack select`"),
        ({"PULUMI_OPTION_STACK": "staging"}, "staging does not exist; `pulumi stack ls`"),
    ],
)
def test_without_a_terminal_an_unreadable_stack_is_a_one_line_error(
    project: Path, variables: dict[str, str], fix: str
) -> None:
    process = subprocess.run(
        [*OXIDE, "access"],
        cwd=project,
        env=_environment(project) | variables,
        input="",
        capture_output=True,
        text=True,
    )

    (line,) = process.stderr.splitlines()
    assert fix in line
    assert (process.returncode, process.stdout) == (1, f"{NO_ACCESS}\n")
