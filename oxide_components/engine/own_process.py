"""
Settings of the whole process, for a program that Pulumi's Python host has started.

An inline Automation API program or a unit test runs in its caller's process, which stays unchanged.
"""

import atexit
import gc
import os
import signal
import sys
import threading
from typing import Final, NoReturn

import pulumi

from oxide_components.common.process.garbage import raise_collection_threshold

SHOWN: Final = 32
"""The exit code that tells Pulumi's Python host that the error has already been shown."""


def owns_process() -> bool:
    """Return whether Pulumi started this process for the program, and this is its main thread."""
    is_host = any(word.endswith("pulumi-language-python-exec") for word in sys.orig_argv)
    return is_host and threading.current_thread() is threading.main_thread()


def exit_on_interrupt() -> None:
    """
    Make SIGINT exit without a traceback, unless the program has its own handler.

    Pulumi sends SIGINT to the program whenever a resource fails.
    """
    if owns_process() and signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, lambda *_: os._exit(SHOWN))


def collect_garbage_rarely() -> None:
    """Skip most garbage collections, which take a tenth of a short run and free little memory."""
    if owns_process():
        raise_collection_threshold()
        # Pulumi waits for the process to exit, so skip the last collection too.
        atexit.register(gc.freeze)


def fail_program(message: str) -> NoReturn:
    """End the program with an error message and without a traceback."""
    if not owns_process():
        raise pulumi.RunError(message) from None
    # After a RunError, the host would add a second error about the exit code.
    pulumi.log.error(message)
    sys.exit(SHOWN)
