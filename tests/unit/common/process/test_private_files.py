"""Credentials in temporary files do not outlive a process that is killed."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.commands.recovery.leftovers import remove_leftovers
from oxide_components.common.process import private_files
from oxide_components.common.process.private_files import (
    private_file,
    remove_abandoned,
    scratch_directory,
)
from tests.support.states import state_of


@pytest.fixture
def temp_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty temporary directory, and a talosctl that prints the files that it is given."""
    script = (
        '#!/bin/sh\nfor one; do case $one in --talosconfig=*|--file=*) cat "${one#*=}";; esac; done'
    )
    (tmp_path / "talosctl").write_text(script)
    (tmp_path / "talosctl").chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    (tmp_path / "tmp").mkdir()
    monkeypatch.setenv("TMPDIR", str(tmp_path / "tmp"))
    monkeypatch.setattr("tempfile.tempdir", None)
    return tmp_path / "tmp"


@contextmanager
def killed_in(block: str) -> Iterator[None]:
    """Runs a process that waits inside this `with` block, and ends it with SIGKILL."""
    script = f"{block}\n    print(flush=True); input()"
    with subprocess.Popen(
        [sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline()
        try:
            yield
        finally:
            process.kill()


SNAPSHOT = """
from oxide_components.common.process.private_files import scratch_directory
with scratch_directory() as directory:
    (directory / "etcd.db").write_text("hush")"""


@pytest.mark.skipif(not os.path.isdir("/proc/self/fd"), reason="this system has no /proc")
@pytest.mark.parametrize("setup", ["", "import os; vars(os).pop('memfd_create', None)"])
def test_talos_credentials_get_no_name_in_the_temp_directory(
    temp_directory: Path, setup: str
) -> None:
    block = f"""{setup}
from oxide_components.clients.talos.talosctl import Talosctl
with Talosctl("hush") as talosctl, talosctl.file("hush"):"""

    with killed_in(block):
        assert list(temp_directory.iterdir()) == []


@pytest.mark.parametrize("missing", ["nothing", "memfd_create", "/proc"])
def test_each_call_of_talosctl_reads_the_whole_files(
    temp_directory: Path, monkeypatch: pytest.MonkeyPatch, missing: str
) -> None:
    if missing == "memfd_create":
        monkeypatch.delattr(os, "memfd_create", raising=False)
    elif missing == "/proc":
        monkeypatch.setattr(private_files, "_OPEN_FILES", temp_directory / "no proc")

    with Talosctl("credentials ") as talosctl, talosctl.file("config") as file:
        for _ in range(2):
            output = talosctl.run("apply-config", f"--file={file}", node="a", endpoint="b")
            assert output == "credentials config"
        assert file.stat().st_mode & 0o077 == 0

    assert list(temp_directory.iterdir()) == []


def test_a_private_file_is_deleted_when_its_context_exits() -> None:
    with private_file(b"hush") as file:
        assert file.read_bytes() == b"hush"

    assert not file.exists()


def test_a_scratch_directory_is_deleted_once_its_process_is_dead(temp_directory: Path) -> None:
    user_directory = temp_directory / ".oxide-settings"
    user_directory.mkdir()
    (user_directory / "notes").write_text("not Oxide's")

    with killed_in(SNAPSHOT):
        assert remove_abandoned() == []
        assert len(list(temp_directory.glob("*/etcd.db"))) == 1
    with scratch_directory():
        pass

    assert list(temp_directory.iterdir()) == [user_directory]


def test_recover_deletes_the_temp_files_of_this_stacks_killed_runs(
    temp_directory: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (kept := tmp_path / "kept").mkdir()
    (kept / "prod.db").write_text("a finished snapshot")
    for name, authority in (("oxide-abcd1234", "b3duIENB"), ("oxide-efgh5678", "b3RoZXIgQ0E=")):
        (temp_directory / name).mkdir()
        (temp_directory / name / "talosconfig").write_text(
            f"contexts:\n  a:\n    ca: {authority}\n"
        )
    for name in ("kubeconfig1234567890", "kubeconfig"):
        (temp_directory / name).write_text("certificate-authority-data: b3duIENB")
    with killed_in(SNAPSHOT), killed_in(SNAPSHOT.replace("directory()", f"directory('{kept}')")):
        pass
    inputs = {"etcd_snapshot_directory": "kept", "talosconfig": "ca: b3duIENB"}

    remove_leftovers(state_of({"inputs": inputs}))

    assert {path.name for path in temp_directory.iterdir()} == {"oxide-efgh5678", "kubeconfig"}
    assert [path.name for path in kept.iterdir()] == ["prod.db"]


def test_recover_keeps_another_clusters_kubeconfig_and_a_directory_with_other_files(
    temp_directory: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    kubeconfig = temp_directory / "kubeconfig1234567890"
    kubeconfig.write_text("certificate-authority-data: b3RoZXIgQ0E=")
    directory = temp_directory / "oxide-upgrades"
    directory.mkdir()
    (directory / "talosconfig").write_text("ca: b3duIENB")
    (directory / "notes.txt").touch()

    remove_leftovers(state_of({"inputs": {"talosconfig": "ca: b3duIENB"}}))

    assert set(temp_directory.iterdir()) == {kubeconfig, directory}
