"""Daemons start, respond, stop with their children, and are not confused with other processes."""

import json
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

from lab import daemon as daemon_module
from lab import procfs
from lab.daemon import Daemon
from lab.errors import LabError


@pytest.fixture
def port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        number: int = probe.getsockname()[1]
    return number


SERVER = """
import http.server, json, os, sys

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"pid": os.getpid()}).encode())

http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""


def new_daemon(tmp_path: Path, port: int, *command: str) -> Daemon:
    (tmp_path / "serve.py").write_text(SERVER)
    serve = (sys.executable, "serve.py", str(port))
    return Daemon(
        name="example",
        command=list(command or serve),
        health=f"http://127.0.0.1:{port}/",
        directory=tmp_path / "log",
        cwd=tmp_path,
    )


def test_a_daemon_is_started_once_and_stopped(tmp_path: Path, port: int) -> None:
    daemon = new_daemon(tmp_path, port)
    daemon.start()
    first = daemon.running()
    daemon.start()
    try:
        assert first is not None
        assert daemon.running() == first
        assert first.session == first.pid
    finally:
        stopped = daemon.stop()

    assert stopped
    assert daemon.running() is None
    assert not daemon.stop()


def test_a_daemon_that_exits_at_startup_fails_with_its_log(tmp_path: Path, port: int) -> None:
    daemon = new_daemon(tmp_path, port, "/bin/sh", "-c", "echo address already in use; exit 1")

    with pytest.raises(LabError, match=r"example exited during startup:\n  address already in use"):
        daemon.start()
    assert daemon.command not in [child.args for child in daemon_module._children.values()]


def test_start_fails_if_another_daemon_has_the_port(tmp_path: Path, port: int) -> None:
    other = new_daemon(tmp_path, port)
    daemon = new_daemon(tmp_path, port)
    daemon.directory = tmp_path / "second"
    other.start()
    try:
        with pytest.raises(
            LabError, match=r"example exited during startup:\n(.*\n)*.*Address already in use"
        ):
            daemon.start()
    finally:
        other.stop()


def test_start_times_out_if_the_daemon_does_not_respond(
    tmp_path: Path, port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(daemon_module, "START_SECONDS", 0.2)
    daemon = new_daemon(tmp_path, port, "sleep", "60")
    try:
        with pytest.raises(LabError, match="example is not responding at http"):
            daemon.start()
    finally:
        daemon.stop()


def test_the_error_for_a_missing_program_suggests_make_install(tmp_path: Path, port: int) -> None:
    with pytest.raises(
        LabError, match=r"No such file or directory: /nonexistent \(run `make install"
    ):
        new_daemon(tmp_path, port, "/nonexistent").start()


def test_a_recycled_pid_is_left_alone(tmp_path: Path, port: int) -> None:
    daemon = new_daemon(tmp_path, port)
    with subprocess.Popen(["sleep", "60"]) as other_process:
        daemon.directory.mkdir()
        recorded = {"pid": other_process.pid, "started": "1@another-boot"}
        (daemon.directory / "example.pid").write_text(json.dumps(recorded))

        assert daemon.running() is None
        assert not daemon.stop()
        assert other_process.poll() is None
        other_process.kill()


def test_stopping_a_daemon_kills_its_children(
    tmp_path: Path, port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(daemon_module, "STOP_SECONDS", 0.5)
    ignores_sigterm = (
        f"trap '' TERM; sleep 60 & echo $! > child; exec {sys.executable} serve.py {port}"
    )
    daemon = new_daemon(tmp_path, port, "/bin/sh", "-c", ignores_sigterm)
    daemon.start()

    daemon.stop()

    child = int((tmp_path / "child").read_text())
    # The kernel takes a moment to remove a killed process.
    deadline = time.monotonic() + 5
    while procfs.find_process(child) and time.monotonic() < deadline:
        time.sleep(0.05)
    assert procfs.find_process(child) is None
