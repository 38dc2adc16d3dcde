"""An interactive shell on a pseudo-terminal, at which a test types as a user does."""

import os
import pty
import re
import select
import subprocess
import termios
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from lab.instance import Lab

CTRL_C = "\x03"
ROWS = 50
COLUMNS = 120

_PROMPT = re.compile(r"\[exit (\d+)\]\$ ")
_ESCAPE_SEQUENCE = re.compile(r"\x1b(\[[0-9;?]*[A-Za-z]|[()]\w|[78M=>])|[\r\x0f]")
_CURSOR_QUERY = b"\x1b[6n"
_TIMEOUT = 900


class Terminal:
    def __init__(self, device: int) -> None:
        self._device = device
        self._received = bytearray()
        self._command_start = 0

    @property
    def transcript(self) -> str:
        """Everything that the terminal has shown, including lines that were redrawn later."""
        return _plain(self._received)

    def run(self, command: str, answers: Mapping[str, str] | None = None, code: int = 0) -> str:
        """Type a command and its answers, check its exit code, and return its output."""
        self.start(command, answers)
        actual_code, output = self.finish()
        assert actual_code == code, output
        return output

    def start(self, command: str, answers: Mapping[str, str] | None = None) -> None:
        """Type a command, and then each answer once the pattern of its question has appeared."""
        self._command_start = len(self._received)
        self.press(f"{command}\r")
        for question, answer in (answers or {}).items():
            self.wait_until_shown(question)
            self.press(f"{answer}\r")

    def press(self, keys: str) -> None:
        os.write(self._device, keys.encode())

    def wait_until(self, condition: Callable[[], object]) -> None:
        """Read the output of the running command until the condition holds."""
        deadline = time.monotonic() + _TIMEOUT
        while not condition():
            assert not self._prompt(), f"the command has ended:\n{self._output()}"
            assert time.monotonic() < deadline, f"timed out:\n{self._output()}"
            self._read()

    def wait_until_shown(self, pattern: str) -> None:
        start = len(self._received)
        self.wait_until(lambda: re.search(pattern, self._last_text(start)))

    def finish(self) -> tuple[int, str]:
        """Wait for the running command, and return its exit code and output."""
        self.wait_until(self._prompt)
        return int(self._prompt()[1]), _PROMPT.sub("", self._output())

    def hides_input(self) -> bool:
        return not termios.tcgetattr(self._device)[3] & termios.ECHO

    def _prompt(self) -> re.Match[str] | None:
        return _PROMPT.search(self._last_text(self._command_start))

    def _last_text(self, start: int) -> str:
        """Pulumi redraws its table many times, so searching all of the output would be slow."""
        return _plain(self._received[max(start, len(self._received) - 5000) :])

    def _output(self) -> str:
        """The output of the last command, without the echo of the command itself."""
        return _plain(self._received[self._command_start :]).partition("\n")[2]

    def _read(self) -> None:
        if select.select([self._device], [], [], 0.1)[0]:
            chunk = os.read(self._device, 4096)
            self._received += chunk
            self.press(f"\x1b[{ROWS};{COLUMNS}R" * chunk.count(_CURSOR_QUERY))


def _plain(output: bytes) -> str:
    return _ESCAPE_SEQUENCE.sub("", output.decode(errors="replace"))


@contextmanager
def opened_terminal(lab: Lab, folder: Path) -> Iterator[Terminal]:
    """A shell in a folder below a new home directory, without a token or cluster credentials."""
    env = {**lab.env(), "HOME": str(folder.parent), "TERM": "screen", "PS1": "[exit $?]$ "}
    env["PULUMI_DISABLE_CI_DETECTION"] = "true"
    for name in ("HCLOUD_TOKEN", "KUBECONFIG", "TALOSCONFIG", "PULUMI_SKIP_CONFIRMATIONS"):
        env.pop(name, None)
    device, shell_device = pty.openpty()
    termios.tcsetwinsize(shell_device, (ROWS, COLUMNS))
    command = ["setsid", "--ctty", "bash", "--norc", "--noediting", "-i"]
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), shell_device)
    with subprocess.Popen(command, cwd=folder, env=env, **streams):
        os.close(shell_device)
        try:
            terminal = Terminal(device)
            terminal.finish()
            yield terminal
        finally:
            # The hangup ends the shell and its jobs.
            os.close(device)
