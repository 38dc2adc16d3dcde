"""One background process of a lab instance."""

import contextlib
import json
import os
import signal
import subprocess
import time
import urllib.request
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from urllib.error import HTTPError

from lab import procfs
from lab.errors import LabError

START_SECONDS = 60.0
"""Timeout for a new daemon's first response."""

STOP_SECONDS = 15.0
"""Seconds between SIGTERM and SIGKILL."""


@dataclass
class Daemon:
    """A process in its own session, identified by its pid file."""

    name: str
    command: list[str]
    health: str
    """URL that answers with the daemon's pid when it is ready."""
    directory: Path
    """The directory of NAME.pid and NAME.log."""
    env: Mapping[str, str] = field(default_factory=dict)
    cwd: Path | None = None

    @property
    def log(self) -> Path:
        """The daemon's log file."""
        return self.directory / f"{self.name}.log"

    def running(self) -> procfs.Process | None:
        """Returns the daemon's process; a recycled pid is not mistaken for it."""
        try:
            recorded = json.loads(self._pid_file.read_text())
        except OSError, ValueError:
            return None
        process = procfs.find_process(recorded["pid"])
        return process if process and process.started == recorded["started"] else None

    def start(self) -> None:
        """
        Starts the daemon unless it is running, and waits until it responds.

        Raises:
            LabError: it exited or does not respond. The message has the last lines of its log.
        """
        child = self._spawn() if self.running() is None else None
        deadline = time.monotonic() + START_SECONDS
        while not self.is_responding():
            if self.running() is None:
                _reap(child)
                raise LabError(f"{self.name} exited during startup:\n{self._tail()}")
            if time.monotonic() > deadline:
                raise LabError(
                    f"{self.name} is not responding at {self.health} after {START_SECONDS:.0f} s:\n"
                    f"{self._tail()}"
                )
            time.sleep(0.05)

    def is_responding(self) -> bool:
        """Returns whether the daemon is ready. Another process on its port does not count."""
        process = self.running()
        try:
            with _opener.open(self.health, timeout=2) as response:
                return process is not None and json.load(response).get("pid") == process.pid
        except HTTPError as error:
            error.close()
            return False
        except OSError, ValueError:
            return False

    def stop(self) -> bool:
        """Stops the daemon and its children, and returns whether it was running."""
        process = self.running()
        if process is not None:
            _signal(process.pid, signal.SIGTERM)
            deadline = time.monotonic() + STOP_SECONDS
            while self.running() is not None and time.monotonic() < deadline:
                time.sleep(0.05)
            # The session outlives a daemon that was killed: its own children are still in it.
            for member in procfs.all_processes():
                if member.session == process.pid:
                    _signal(member.pid, signal.SIGKILL)
            _reap(process.pid)
        self._pid_file.unlink(missing_ok=True)
        return process is not None

    @property
    def _pid_file(self) -> Path:
        return self.directory / f"{self.name}.pid"

    def _spawn(self) -> int:
        self.directory.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(self.log, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with os.fdopen(descriptor, "w") as output:
            try:
                child = subprocess.Popen(
                    self.command,
                    cwd=self.cwd,
                    env={**os.environ, **self.env},
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=subprocess.STDOUT,
                    start_new_session=True,
                )
            except OSError as error:
                raise LabError(
                    f"{self.name} cannot be started: {error.strerror}: {self.command[0]} "
                    "(run `make install`)"
                ) from None
        process = procfs.find_process(child.pid)
        if process is not None:
            recorded = {"pid": process.pid, "started": process.started}
            self._pid_file.write_text(json.dumps(recorded))
        _children[child.pid] = child
        return child.pid

    def _tail(self) -> str:
        lines = self.log.read_text(errors="replace").splitlines() if self.log.exists() else []
        tail = "\n".join(f"  {line}" for line in lines[-8:]) or "  (its log is empty)"
        return f"{tail}\n  log: {self.log}"


_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

_children: dict[int, subprocess.Popen[bytes]] = {}
"""Daemons that this process started and therefore must reap."""


def _reap(pid: int | None) -> None:
    if pid in _children:
        _children.pop(pid).wait()


def _signal(pid: int, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)
