"""The private directory with the run's Pulumi project and state, and the commands that use it."""

import os
import secrets
import shlex
import signal
import subprocess
import tempfile
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from textwrap import shorten
from typing import IO, Self

from lab.instance import write_private
from lab.program import copy_program
from oxide_components.errors import OxideError

from .settings import NAME
from .stopping import Stop, StoppedError
from .terminal import say

YES = ("--yes", "--skip-preview", "--suppress-outputs", "--color=never")

_PROGRESS_SECONDS = 60

_GRACE_SECONDS = 900
"""The time for an interrupted Pulumi to record its pending resources, which the destroy needs."""


class CommandError(OxideError):
    def __init__(self, message: str, stdout: str = "") -> None:
        super().__init__(message)
        self.stdout = stdout


@dataclass(frozen=True)
class Workspace:
    directory: Path
    stop: Stop

    @classmethod
    def create(cls, stop: Stop) -> Self:
        directory = Path(tempfile.mkdtemp(prefix=f"oxide-{NAME}-"))
        copy_program(directory)
        write_private(directory / "passphrase", secrets.token_urlsafe())
        return cls(directory, stop)

    @property
    def passphrase(self) -> str:
        return (self.directory / "passphrase").read_text()

    def for_cleanup(self, seconds: float) -> Workspace:
        """Return a workspace that ignores Ctrl-C, and has its own time limit."""
        return Workspace(self.directory, Stop(seconds))

    def create_stack(self, token: str, endpoint: str) -> None:
        self.run("pulumi", "stack", "init", NAME, "--no-select")
        # All local users can read a command's arguments.
        self.run("pulumi", "config", "set", "--secret", "hcloud:token", stdin=token)
        self.configure({"hcloud:endpoint": endpoint})

    def configure(self, settings: Mapping[str, str]) -> None:
        values = (f"--plaintext={path}={value}" for path, value in settings.items())
        self.run("pulumi", "config", "set-all", "--path", *values)

    def run(self, *command: str, stdin: str = "") -> str:
        """Return a command's standard output. Raise with all of its output if it fails."""
        self.stop.check()
        # With pipes, a plugin that outlives Pulumi would keep this call from returning.
        with (
            tempfile.TemporaryFile("w+", errors="replace") as stdout,
            tempfile.TemporaryFile("w+", errors="replace") as stderr,
        ):
            child = subprocess.Popen(
                command,
                cwd=self.directory,
                env=self._environment(),
                stdin=subprocess.PIPE,
                stdout=stdout,
                stderr=stderr,
                umask=0o077,
                # Keep the terminal's Ctrl-C away from Pulumi, which a second signal would abort.
                start_new_session=True,
            )
            with suppress(subprocess.TimeoutExpired):
                child.communicate(stdin.encode(), timeout=1)
            self._wait(child, None if "--show-secrets" in command else stdout)
            stdout.seek(0)
            stderr.seek(0)
            output = stdout.read()
            if child.returncode == 0:
                return output
            shown = shlex.join(word for word in command if not word.startswith("--plaintext="))
            quoted = "" if "--show-secrets" in command else output
            message = f"$ {shown}\n{quoted}{stderr.read()}"
        if self.stop.reason:
            raise StoppedError(f"{self.stop.reason}\n{message}")
        raise CommandError(message, output)

    def _wait(self, child: subprocess.Popen[bytes], output: IO[str] | None) -> None:
        progress_time = time.monotonic() + _PROGRESS_SECONDS
        while child.poll() is None:
            if output and time.monotonic() >= progress_time:
                progress_time += _PROGRESS_SECONDS
                say(f"\n  {_last_line(output)}", end=" ... ")
            if self.stop.reason:
                _end(child)
            time.sleep(0.1)

    def _environment(self) -> dict[str, str]:
        return {
            **os.environ,
            "PULUMI_BACKEND_URL": f"file://{self.directory}",
            "PULUMI_CONFIG_PASSPHRASE": self.passphrase,
            "PULUMI_SKIP_UPDATE_CHECK": "true",
            "PULUMI_STACK": NAME,
            "KUBECONFIG": str(self.directory / "kubeconfig"),
            "TALOSCONFIG": str(self.directory / "talosconfig"),
            "NO_COLOR": "1",
        }


def _last_line(output: IO[str]) -> str:
    # A seek would also move the position at which the command writes.
    text = os.pread(output.fileno(), os.fstat(output.fileno()).st_size, 0).decode(errors="replace")
    lines = [line for line in text.splitlines() if line.strip(" .") and not line.startswith("@ ")]
    return shorten(lines[-1], 200) if lines else "still running"


def _end(child: subprocess.Popen[bytes]) -> None:
    os.killpg(child.pid, signal.SIGINT)
    try:
        child.wait(_GRACE_SECONDS)
    except subprocess.TimeoutExpired:
        os.killpg(child.pid, signal.SIGKILL)
        child.wait()
