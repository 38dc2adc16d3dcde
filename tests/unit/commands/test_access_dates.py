"""`oxide access` with credentials that expire."""

import json
from pathlib import Path

import pytest

from oxide_components.commands.__main__ import main
from tests.support.certificates import date_in, kubeconfig, talosconfig

_PULUMI = """#!/bin/sh
case "$*" in
    *output*) cat outputs.json ;;
    *--show-name*) echo organization/oxide/prod ;;
    *) echo '{"url": "file:///state"}' ;;
esac
"""


@pytest.mark.parametrize(
    ("days", "code", "message"),
    [(300, 0, ""), (5, 0, f"will expire on {date_in(5)}"), (-1, 1, f"expired on {date_in(-1)}")],
)
def test_access_warns_before_the_expiry_and_fails_after_it(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    tmp_path: Path,
    days: int,
    code: int,
    message: str,
) -> None:
    outputs = {"kubeconfig": kubeconfig(days), "talosconfig": talosconfig(days)}
    (tmp_path / "outputs.json").write_text(json.dumps(outputs))
    (tmp_path / "pulumi").write_text(_PULUMI)
    (tmp_path / "pulumi").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)

    assert main(["access", "--stack", "prod"]) == code
    printed = capsys.readouterr()
    assert (".oxide" in printed.out) == (code == 0)
    assert message in printed.err
    renewal = '`pulumi up --stack prod` without `--refresh`, then `eval "$(oxide access --stack'
    assert (renewal in printed.err) == bool(message)
