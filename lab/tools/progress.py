"""Prints the steps of an installation and their durations."""

import sys
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from lab.tools.errors import InstallError
from lab.tools.forecast import Forecast

NEWS_SECONDS = 30.0
"""Seconds between progress lines of a long step."""


class Progress:
    """Prints the steps of an installation. Prints nothing if there was nothing to do."""

    def __init__(self, tools: Collection[str] = ()) -> None:
        self.forecast = Forecast(tools)
        self._started = time.monotonic()
        self._last_report = self._started
        self._seconds: dict[str, float] = {}
        self._stopped = False

    @contextmanager
    def step(self, text: str) -> Iterator[None]:
        """Reports the start and end of a step. Steps may run concurrently."""
        started = time.monotonic()
        self.note(f"{text} ...")
        yield
        self._seconds[text] = time.monotonic() - started
        self.note(f"{text}: done in {duration(self._seconds[text])}")

    def news(self, text: str) -> None:
        """
        Prints the progress of a long step, at most once in NEWS_SECONDS.

        Raises:
            InstallError: another thread has stopped the installation.
        """
        if self._stopped:
            raise InstallError("the installation was stopped")
        if time.monotonic() - self._last_report >= NEWS_SECONDS:
            self._last_report = time.monotonic()
            self.note(f"  {text}")

    def stop(self) -> None:
        """Aborts concurrent steps at their next call of `news`, which each makes once a second."""
        self._stopped = True

    def note(self, text: str) -> None:
        """Writes one line."""
        # Use stderr, because a shell evaluates the output of `make -s env`.
        print(f"  {text}", file=sys.stderr, flush=True)

    def total(self) -> None:
        """Prints the total duration if any step ran."""
        if self._seconds:
            self.note(f"installed in {duration(time.monotonic() - self._started)}")


def duration(seconds: float) -> str:
    """Formats a duration: 0.4 s, 12 s, 2:05 min."""
    if seconds < 10:
        return f"{seconds:.1f} s"
    if seconds < 60:
        return f"{seconds:.0f} s"
    return f"{int(seconds // 60)}:{int(seconds % 60):02} min"
