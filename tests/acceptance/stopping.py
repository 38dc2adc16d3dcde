"""Handles Ctrl-C."""

import signal


def ignore_interrupts() -> None:
    """Ignore interrupts from now on: leftover resources cost money."""
    for number in (signal.SIGINT, signal.SIGTERM):
        # Not SIG_IGN, which children would inherit.
        signal.signal(number, lambda *_: None)
