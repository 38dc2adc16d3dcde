"""A killed engine's orphaned helpers are stopped, and users' processes are left alone."""

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from lab import orphans, procfs


@pytest.fixture
def home(tmp_path: Path) -> Path:
    return tmp_path / "pulumi-home"


@contextmanager
def running(name: str, home: Path, under: str = "") -> Iterator[subprocess.Popen[bytes]]:
    """Runs a process named `name` under a parent named `under`."""
    program = f"exec -a {name} {shutil.which('sleep')} 60"
    command = ["bash", "-c", program]
    if under:
        # A shell called `under` that waits for its child.
        (home.parent / under).symlink_to("/bin/sh")
        command = [str(home.parent / under), "-c", f"bash -c '{program}'; :"]
    env = {**os.environ, "PULUMI_HOME": str(home)}
    with subprocess.Popen(command, env=env, start_new_session=True) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def orphan_names(home: Path) -> set[str]:
    return {Path(process.command[0]).name for process in orphans.find(home)}


def wait_for(name: str, home: Path) -> None:
    """Waits until the shell has exec'd the program."""
    for _ in range(2000):
        if any(
            process.command and Path(process.command[0]).name == name
            for process in procfs.all_processes()
            if process.environment.get("PULUMI_HOME") == str(home)
        ):
            return
        time.sleep(0.01)
    raise AssertionError(f"{name} did not start")


def test_a_plugin_without_an_engine_is_stopped(home: Path) -> None:
    with running("pulumi-resource-hcloud", home) as plugin:
        wait_for("pulumi-resource-hcloud", home)

        assert orphans.end(home) == [f"pulumi-resource-hcloud (pid {plugin.pid})"]
        assert plugin.wait(5) != 0


def test_a_plugin_of_a_running_engine_is_left_alone(home: Path) -> None:
    with running("pulumi-resource-hcloud", home, under="pulumi"):
        wait_for("pulumi-resource-hcloud", home)

        assert orphan_names(home) == set()


def test_a_plugin_of_another_instance_is_left_alone(home: Path, tmp_path: Path) -> None:
    with running("pulumi-resource-hcloud", home):
        wait_for("pulumi-resource-hcloud", home)

        assert orphan_names(tmp_path / "other") == set()


def test_talosctl_started_by_an_orphaned_plugin_is_an_orphan(home: Path) -> None:
    with running("talosctl", home, under="pulumi-resource-talos"):
        wait_for("talosctl", home)

        assert orphan_names(home) == {"talosctl", "pulumi-resource-talos"}


def test_talosctl_started_by_the_user_is_left_alone(home: Path) -> None:
    with running("talosctl", home):
        wait_for("talosctl", home)

        assert orphan_names(home) == set()
