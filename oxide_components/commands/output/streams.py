"""
Filters standard output and standard error, so a command only has to call `print`.

Reports bypass the streams, so they pass each message that they quote to `publishable`.
"""

import io
import json
import sys
import threading
import traceback
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from typing import TextIO

from .quoted_objects import without_objects
from .secret_mask import SecretMask

_masks = [SecretMask()]
"""The last one belongs to the running command."""


def hide(secrets: Iterable[str]) -> None:
    _masks[-1].hide(secrets)


def allow(names: Iterable[str]) -> None:
    """Keep names readable even if they contain a secret."""
    _masks[-1].names.update(names)


def publishable(text: str) -> str:
    return printable(_masks[-1].masked(without_objects(text)))


def printable(text: str) -> str:
    """Drop quoted objects, and escape control characters except newline and tab."""
    return "".join(map(_escaped, without_objects(text)))


def print_json(data: object) -> None:
    """Print a report whose messages have passed `publishable`. JSON escapes control characters."""
    print_unfiltered(json.dumps(data, indent=2))


def print_unfiltered(text: str) -> None:
    with unfiltered_stdout():
        print(text, flush=True)


@contextmanager
def filtered_output() -> Iterator[None]:
    _masks.append(SecretMask())
    stdout = _FilteredStream(sys.stdout)
    stderr = _FilteredStream(sys.stderr)
    try:
        with redirect_stdout(stdout), redirect_stderr(stderr):
            yield
    except Exception:
        # Python prints the traceback only after the filter has ended.
        report = publishable(traceback.format_exc())
        sys.excepthook = lambda *_: sys.stderr.write(report)
        raise
    finally:
        stdout.pass_on()
        stderr.pass_on()
        _masks.pop()


@contextmanager
def unfiltered_stdout() -> Iterator[None]:
    """Print secrets that the user has asked for, or text that is known to have none."""
    stream = sys.stdout
    if isinstance(stream, _FilteredStream):
        stream.pass_on()
        stream = stream.target
    with redirect_stdout(stream):
        yield


class _FilteredStream(io.TextIOBase):
    """Collects the pieces that `print` writes, up to a final newline or a flush."""

    def __init__(self, target: TextIO) -> None:
        self.target = target
        self._pieces: list[str] = []
        self._lock = threading.RLock()

    def write(self, text: str) -> int:
        with self._lock:
            self._pieces.append(text)
            if text.endswith("\n"):
                self.pass_on()
        return len(text)

    def pass_on(self) -> None:
        with self._lock:
            text = "".join(self._pieces)
            self._pieces.clear()
            if text:
                self.target.write(publishable(text))

    def flush(self) -> None:
        self.pass_on()
        self.target.flush()

    def close(self) -> None:
        """Leave the target alone. The garbage collector can call this after it was closed."""

    def isatty(self) -> bool:
        return self.target.isatty()


def _escaped(character: str) -> str:
    if character.isprintable() or character in "\n\t":
        return character
    return character.encode("unicode_escape").decode()
