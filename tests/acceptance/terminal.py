"""Prints the progress of the run."""

import os
from contextlib import suppress


def say(text: str, end: str = "\n") -> None:
    """Unlike `print`, this works in a signal handler, and after a terminal or pipe has closed."""
    with suppress(OSError):
        os.write(1, f"{text}{end}".encode(errors="replace"))
