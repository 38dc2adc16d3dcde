"""bin/new with a fake `pulumi`. tests/lab/test_new_project.py runs it with the real one."""

import json
import runpy
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
NEW = ROOT / "bin" / "new"
WHEEL = "oxide_components-9.0.0+2-py3-none-any.whl"
OLD_WHEEL = "oxide_components-9.0.0+1-py3-none-any.whl"
TOKEN = "t0ken" * 12

PULUMI = """
import json, os, shutil, sys
with open(sys.argv[0].replace(".py", ".calls"), "a") as calls:
    print(json.dumps(sys.argv[1:]), file=calls)
if sys.argv[1] == os.environ.get("FAILS"):
    sys.exit(3)
if sys.argv[1] == "new":
    shutil.copytree(sys.argv[2], sys.argv[sys.argv.index("--dir") + 1])
"""

New = Callable[..., list[list[str]]]


@pytest.fixture
def project(tmp_path: Path) -> Path:
    return tmp_path / "my clusters" / "prod"


@pytest.fixture
def new(project: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> New:
    """Runs the script with only `pulumi` on PATH, and returns the pulumi calls."""
    pulumi = tmp_path / "pulumi"
    pulumi.with_suffix(".py").write_text(PULUMI)
    pulumi.write_text(f'#!/bin/sh\nexec "{sys.executable}" "$0.py" "$@"\n')
    pulumi.chmod(0o755)
    calls = tmp_path / "pulumi.calls"
    calls.touch()
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("PULUMI_SKIP_CONFIRMATIONS", raising=False)
    real_run = subprocess.run

    def run_without_pip(command: list[str | Path], **options: object) -> object:
        # The real build needs the package index.
        if "--wheel-dir" in command:
            Path(command[command.index("--wheel-dir") + 1], WHEEL).touch()
        elif "venv" not in command:
            return real_run(command, **options)
        return subprocess.CompletedProcess(command, 0)

    def run(*options: str) -> list[list[str]]:
        monkeypatch.setattr(sys, "argv", [str(NEW), str(project), *options])
        runpy.run_path(str(NEW), run_name="__main__")
        return [json.loads(line) for line in calls.read_text().splitlines()]

    monkeypatch.setattr(subprocess, "run", run_without_pip)
    return run


@pytest.fixture
def existing(project: Path) -> Path:
    """A project of an earlier bin/new, with a dependency of its own."""
    project.mkdir(parents=True)
    (project / "Pulumi.yaml").touch()
    (project / OLD_WHEEL).touch()
    (project / "requirements.txt").write_text(f"./{OLD_WHEEL}\npulumi-random\n")
    return project


def test_a_new_project_is_named_after_its_directory_and_locked(new: New, project: Path) -> None:
    (call,) = new("--yes")

    assert call[2:8] == ["--dir", str(project), "--name", "prod", "--stack", "prod"]
    assert (project / "requirements.txt").read_text() == f"-c oxide-constraints.txt\n./{WHEEL}\n"
    lock = (ROOT / "requirements.txt").read_text()
    assert (project / "oxide-constraints.txt").read_text() == lock


@pytest.mark.parametrize(
    ("options", "left_out"),
    [
        ([], []),
        (["-c", "talos.diskEncryption=false"], ["talos.diskEncryption"]),
        (["--config=prod:addons.csi=false"], ["encryptedStorageClass", "defaultStorageClass"]),
    ],
)
def test_the_stack_gets_the_secure_settings_unless_the_user_sets_them(
    new: New, options: list[str], left_out: list[str]
) -> None:
    (call,) = new("--yes", *options)

    own = call[call.index("--config-path") + 1 : call.index("--yes")]
    assert len(own) == 6 - len(left_out)
    assert not [one for one in own for key in left_out if key in one]


def test_an_update_replaces_only_oxide(new: New, existing: Path) -> None:
    assert new() == new() == []

    requirements = (existing / "requirements.txt").read_text()
    assert requirements == f"-c oxide-constraints.txt\n./{WHEEL}\npulumi-random\n"
    assert [wheel.name for wheel in existing.glob("*.whl")] == [WHEEL]


def test_a_failed_update_keeps_the_old_package(new: New, existing: Path) -> None:
    (existing / "requirements.new").mkdir()

    with pytest.raises(SystemExit, match=r"bin/new: .*requirements\.new"):
        new()

    assert (existing / "requirements.txt").read_text() == f"./{OLD_WHEEL}\npulumi-random\n"
    assert (existing / OLD_WHEEL).exists()


def test_a_project_without_oxide_is_left_alone(new: New, existing: Path) -> None:
    (existing / "requirements.txt").write_text("pulumi\n")

    with pytest.raises(SystemExit, match="add the line `oxide-components @ new`"):
        new()
    assert not (existing / WHEEL).exists()
    (existing / "requirements.txt").write_text("pulumi\noxide-components @ new\n")
    new()
    assert f"./{WHEEL}\n" in (existing / "requirements.txt").read_text()


def test_the_size_is_asked_before_pulumi_asks_for_the_token(
    new: New, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    asked: list[str] = []
    answers = iter([TOKEN, "1", ""])
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr("builtins.input", lambda text: asked.append(text) or next(answers))

    (call,) = new()

    assert [text.partition(":")[0] for text in asked] == [*["Control planes"] * 2, "Workers"]
    assert call[-2:] == ["--config=controlPlanes=1", "--config=workers=2"]
    assert TOKEN not in capsys.readouterr().out


@pytest.mark.parametrize("flag", [["-c", "hcloud:token="], ["--config=hcloud:token="]])
def test_a_token_on_the_command_line_is_stored_as_a_secret(new: New, flag: list[str]) -> None:
    created, configured = new("--yes", *flag[:-1], flag[-1] + TOKEN)

    assert TOKEN not in " ".join(created)
    assert configured[2:] == ["config", "set", "--secret", "--", "hcloud:token", TOKEN]


@pytest.mark.parametrize("failing", ["new", "--cwd"])
def test_a_failure_of_pulumi_stops_the_script_without_showing_the_token(
    new: New, monkeypatch: pytest.MonkeyPatch, failing: str
) -> None:
    monkeypatch.setenv("FAILS", failing)

    with pytest.raises(SystemExit, match=r"^bin/new: `pulumi [a-z ]+` failed with exit code 3$"):
        new("--yes", f"--config=hcloud:token={TOKEN}")


@pytest.mark.parametrize("arguments", [["--help"], ["prod", "-h"]])
def test_help_creates_nothing(tmp_path: Path, arguments: list[str]) -> None:
    said = subprocess.check_output([sys.executable, NEW, *arguments], cwd=tmp_path, text=True)

    assert said.startswith("usage: bin/new")
    assert list(tmp_path.iterdir()) == []
