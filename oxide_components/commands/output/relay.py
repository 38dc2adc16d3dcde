"""Runs a program, and prints its output through the filter."""

import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from tempfile import TemporaryFile
from typing import IO, TextIO


def run_relayed(command: Sequence[str], environment: Mapping[str, str]) -> int:
    # Use files without a name. If this process is killed, a pipe would kill the program too.
    with (
        TemporaryFile() as stdout,
        TemporaryFile() as stderr,
        subprocess.Popen(command, env=environment, stdout=stdout, stderr=stderr) as process,
    ):
        relays = [_Relay(stdout, sys.stdout), _Relay(stderr, sys.stderr)]
        while process.returncode is None:
            with suppress(subprocess.TimeoutExpired):
                process.wait(0.1)
            for relay in relays:
                relay.print_new_lines(has_ended=process.returncode is not None)
        return process.returncode


class _Relay:
    def __init__(self, file: IO[bytes], stream: TextIO) -> None:
        self._descriptor = file.fileno()
        self._stream = stream
        self._position = 0

    def print_new_lines(self, *, has_ended: bool) -> None:
        size = os.fstat(self._descriptor).st_size
        content = os.pread(self._descriptor, size - self._position, self._position)
        if not has_ended:
            content = content[: content.rfind(b"\n") + 1]
        self._position += len(content)
        self._stream.write(content.decode(errors="replace"))
        self._stream.flush()
