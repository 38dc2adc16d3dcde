"""Ends the run at a safe point: after a signal, or when the accepted time is over."""

import signal
import time

from oxide_components.errors import OxideError

from .terminal import say


class StoppedError(OxideError):
    """The run must not start another step."""


class Stop:
    def __init__(self, seconds: float) -> None:
        # Unlike Hetzner's bill, the monotonic clock pauses while a computer sleeps.
        self._deadline = time.time() + seconds
        self._is_interrupted = False

    def catch_signals(self) -> None:
        """From now on, no signal raises an exception, so none can cut a deletion short."""
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, self._interrupt)
        if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
            signal.signal(signal.SIGHUP, self._interrupt)

    @property
    def reason(self) -> str | None:
        if self._is_interrupted:
            return "interrupted"
        return "stopped at the time limit" if time.time() > self._deadline else None

    def check(self) -> None:
        if self.reason:
            raise StoppedError(self.reason)

    def _interrupt(self, *_: object) -> None:
        self._is_interrupted = True
        say("\nStopping. Wait until the cluster is destroyed, which takes a few minutes.")
