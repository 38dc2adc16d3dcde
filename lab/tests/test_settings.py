"""The identity of a lab instance is allocated once and kept."""

import socket
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from lab import settings
from lab.errors import LabError


def test_an_instance_keeps_its_identity(tmp_path: Path) -> None:
    file = tmp_path / "state" / "lab.json"

    first = settings.load(file, spread=True)

    assert settings.load(file, spread=True) == first
    assert stat.S_IMODE(file.stat().st_mode) == 0o600


def test_the_api_token_has_64_characters(tmp_path: Path) -> None:
    assert len(settings.load(tmp_path / "lab.json", spread=True).token) == 64


def test_an_octet_in_use_is_skipped(tmp_path: Path) -> None:
    first = settings.load(tmp_path / "a.json", spread=False)
    with socket.create_server((f"127.{first.octet}.0.1", settings.CLAIM_PORT)):
        second = settings.load(tmp_path / "b.json", spread=False)

    assert second.octet != first.octet
    assert second.octet % 2 == 0
    assert second.internal_prefix == f"127.{second.octet + 1}"
    assert {second.api_port, second.node_port}.isdisjoint({first.api_port, first.node_port})


def test_concurrent_instances_get_different_octets(tmp_path: Path) -> None:
    """None of them is running yet, so none has bound its claim port."""
    choose = "import sys; from lab import settings; print(settings._allocate(False).octet, flush=True); sys.stdin.read()"
    command = [sys.executable, "-c", choose]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, **pipes) as first, subprocess.Popen(command, **pipes) as second:
        assert first.stdout.readline() != second.stdout.readline()
        first.stdin.close()
        second.stdin.close()


def test_unreadable_settings_name_the_file_and_the_fix(tmp_path: Path) -> None:
    file = tmp_path / "lab.json"
    file.write_text("{")

    with pytest.raises(LabError, match=r"lab\.json cannot be read .* remove"):
        settings.load(file, spread=False)
