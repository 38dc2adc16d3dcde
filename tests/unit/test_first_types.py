"""The offer of server types at the end of bin/new, with the emulated Hetzner and a fake pulumi."""

import json
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, ask, running
from oxide_components.commands import first_types

PULUMI = """
import json, os, pathlib, sys
file, words = pathlib.Path(sys.argv[0]).with_name("config.json"), sys.argv[2:]
config = json.loads(file.read_text())
if words[0] == "stack":
    print("organization/prod/prod")
elif words[1] == "set":
    file.write_text(json.dumps({**config, f"prod:{words[3]}": words[4]}))
elif not os.environ.get("PULUMI_CONFIG_PASSPHRASE"):
    sys.exit("error: passphrase must be set with PULUMI_CONFIG_PASSPHRASE")
else:
    print(json.dumps({key: {"value": value} for key, value in config.items()}))
"""

SOLD_OUT = {"kind": "sold_out", "server_type": "cx*,cax*", "location": "nbg1,hel1"}

Run = Callable[..., dict[str, str]]


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Run]:
    """Runs the step with these answers, or without a terminal. Returns the changed settings."""
    pulumi, file = tmp_path / "pulumi", tmp_path / "config.json"
    pulumi.with_suffix(".py").write_text(PULUMI)
    pulumi.write_text(f'#!/bin/sh\nexec "{sys.executable}" -S "$0.py" "$@"\n')
    pulumi.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("PULUMI_CONFIG_PASSPHRASE", "secret")

    def step(*answers: str, token: str = TOKEN, **settings: str) -> dict[str, str]:
        config = {f"prod:{key}": value for key, value in settings.items()}
        config |= {"hcloud:token": token, "hcloud:endpoint": f"{url}/v1"}
        file.write_text(json.dumps(config))
        left = list(answers)
        monkeypatch.setattr("builtins.input", lambda _: left.pop(0))
        first_types.main(["--ask"] if answers else [])
        assert not left
        changed = json.loads(file.read_text()).items() - config.items()
        return {key.removeprefix("prod:"): value for key, value in changed}

    with running(Settings(token=TOKEN)) as url:
        ask("POST", f"{url}/_lab/faults", SOLD_OUT)
        yield step


@pytest.mark.parametrize(
    ("answers", "changed"),
    [
        (["cpx12", "cx33", " CPX32"], {"fallbackServerTypes[0]": "cpx32"}),
        (["cpx22"], {"controlPlaneServerType": "cpx22", "workerServerType": "cpx22"}),
        (["fsn1"], {"location": "fsn1"}),
        ([""], {}),
    ],
)
def test_the_answer_sets_a_fallback_a_smaller_type_or_the_location(
    run: Run, answers: list[str], changed: dict[str, str]
) -> None:
    assert run(*answers) == changed


def test_without_a_terminal_it_prints_the_offers_and_changes_nothing(
    run: Run, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run() == {}

    said = capsys.readouterr().out
    rows = [line.split() for line in said.splitlines() if line.startswith("  ")]
    assert rows[1] == ["cpx22", "2", "4", "GB", "19.49", "97.45"]
    assert "cx33 is available in fsn1." in said
    assert "`pulumi config set --path 'fallbackServerTypes[0]' cpx32`" in said


def test_a_type_in_stock_needs_no_question(run: Run, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(location="fsn1") == run(fallbackServerTypes='["cpx32"]') == {}
    assert capsys.readouterr().out == ""


def test_a_location_that_never_sells_the_type_gets_another_one(run: Run) -> None:
    assert run("cpx31", location="ash", workers="0") == {"controlPlaneServerType": "cpx31"}


def test_it_asks_for_the_passphrase_of_the_stack(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PULUMI_CONFIG_PASSPHRASE")
    monkeypatch.setattr(first_types, "getpass", lambda _: "secret")
    assert run("fsn1") == {"location": "fsn1"}


def test_a_wrong_token_is_reported(run: Run, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(token="x" * 64) == {}
    assert capsys.readouterr().out.startswith("Hetzner's stock was not checked: ")
