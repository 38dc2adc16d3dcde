"""Runs commands on an emulated terminal, and returns what its screen shows afterwards."""

import os
import pty
import subprocess
import termios
from collections.abc import Mapping
from contextlib import suppress
from itertools import groupby
from pathlib import Path

import pyte
from rich.style import Style
from rich.text import Text

_ROWS = 300
"""Enough for Pulumi to show every resource without scrolling."""

_PROMPT = "\x1b[32m$\x1b[0m \x1b[1m{}\x1b[0m\r\n"


class Terminal:
    def __init__(self, directory: Path, environment: Mapping[str, str], columns: int) -> None:
        self._directory = directory
        self._environment = {
            **environment,
            "TERM": "xterm-256color",
            "PULUMI_DISABLE_CI_DETECTION": "true",
        }
        self._environment.pop("NO_COLOR", None)
        self._screen = pyte.Screen(columns, _ROWS)
        self._stream = pyte.ByteStream(self._screen)

    def run(self, command: str, exit_code: int) -> None:
        self._stream.feed(_PROMPT.format(command).encode())
        reader, device = pty.openpty()
        termios.tcsetwinsize(device, (_ROWS, self._screen.columns))
        with subprocess.Popen(
            ["sh", "-c", command],
            cwd=self._directory,
            env=self._environment,
            stdin=device,
            stdout=device,
            stderr=device,
        ) as process:
            os.close(device)
            # On Linux, reading a closed terminal raises an error.
            with suppress(OSError):
                while output := os.read(reader, 65536):
                    self._stream.feed(output)
        os.close(reader)
        if process.returncode != exit_code:
            raise RuntimeError(f"{command} exited with {process.returncode}:\n{self.text()}")

    def text(self) -> Text:
        text = Text("\n").join(self._line(row) for row in range(_ROWS))
        text.rstrip()
        return text

    def _line(self, row: int) -> Text:
        cells = (self._screen.buffer[row][column] for column in range(self._screen.columns))
        line = Text()
        for (color, is_bold), run in groupby(cells, lambda cell: (cell.fg, cell.bold)):
            style = Style(color=_color(color), bold=is_bold)
            line.append("".join(cell.data for cell in run), style)
        line.rstrip()
        return line


def _color(name: str) -> str:
    """Translate a colour's name from pyte to rich."""
    name = name.replace("brown", "yellow").replace("bright", "bright_")
    is_named = name.removeprefix("bright_") in {*pyte.graphics.FG.values(), "yellow"}
    return name if is_named else f"#{name}"
