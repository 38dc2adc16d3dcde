"""Repairs while a program's charts cannot reach the cluster."""

from pathlib import Path

import pytest

from oxide_components.commands.recovery import applications
from oxide_components.commands.replace import command
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.errors import OxideError

SCRIPT = """#!/bin/sh
echo "$1" >> calls
if [ "$1" = "$INTERRUPTED" ]; then kill -INT $PPID; fi
case "$*" in *preview*) exit 1 ;; esac
"""


@pytest.fixture
def pulumi(tmp_path, monkeypatch):
    """A CLI whose preview and first update fail at a chart."""
    executable = tmp_path / "pulumi"
    executable.write_text(SCRIPT)
    executable.chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    for module in (applications, command):
        monkeypatch.setattr(module, "fails_only_at_charts", lambda _: True)
        monkeypatch.setattr(module, "exported", lambda *_: {"resources": []})
    monkeypatch.setattr(command, "renders_charts", lambda _: True)
    return PulumiCli(None)


@pytest.mark.parametrize(
    ("interrupted", "updates", "code"), [("", 2, 0), ("up", 1, 1), ("preview", 0, 1)]
)
def test_no_update_starts_after_ctrl_c(pulumi, monkeypatch, interrupted, updates, code):
    monkeypatch.setenv("INTERRUPTED", interrupted)

    assert applications.update_during_outage(pulumi, confirmed=True) == code
    assert Path("calls").read_text().split().count("up") == updates


def test_ctrl_c_during_the_preview_stops_the_replacement_of_a_server(pulumi, monkeypatch):
    command._require_preview(pulumi)
    monkeypatch.setenv("INTERRUPTED", "preview")

    with pytest.raises(OxideError, match="no server was deleted"):
        command._require_preview(pulumi)
