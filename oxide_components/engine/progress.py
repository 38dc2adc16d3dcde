"""Progress messages for the user, waits with a timeout, and the handling of Ctrl-C."""

import contextlib
import json
import os
import re
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, Final

import grpc
from pulumi.runtime.proto import engine_pb2, engine_pb2_grpc

from oxide_components.errors import OxideError
from oxide_components.facts.naming import PLAN_DATA

_FAILED_REQUEST: Final = re.compile(
    r"talosctl \w+ on |HTTP \d{3}|https://\S+: |\[Errno |Connection "
)
"""Matches a reason that quotes a failed request. Such failures are normal while a node boots."""

_BOOT_SECONDS: Final = 180
"""
For how many seconds a wait hides failed requests, which are normal while a node boots. A shorter
wait hides them for half of its timeout.
"""

_engine: list[str] = []
"""The address of Pulumi's engine. Empty outside the plugin."""

_printed: list[str] = []
"""The last message that a command printed. Empty unless `on_terminal` is active."""

_in_progress: set[str | None] = set()
"""URNs of the resources whose last message is a progress message."""

_interrupted = threading.Event()
_interrupted_at = float("-inf")


class WaitTimeoutError(OxideError):
    """A wait reached its timeout."""


def report_to(engine: str) -> None:
    """Send all later messages to the Pulumi engine at this address."""
    _engine[:] = [engine]


@contextlib.contextmanager
def on_terminal() -> Iterator[None]:
    """
    Print progress messages to the terminal within this block, for the `oxide` command.

    The first Ctrl-C stops the command at the next safe point, and the second stops it immediately.
    """

    def on_interrupt(*_: object) -> None:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        interrupt()

    before = signal.signal(signal.SIGINT, on_interrupt)
    _printed[:] = [""]
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)
        _printed.clear()


def interrupt() -> None:
    """End every wait of this process, because the user has pressed Ctrl-C."""
    global _interrupted_at
    _interrupted_at = time.monotonic()
    _interrupted.set()


def is_interrupted(seconds: float = 0) -> bool:
    """Return whether the user pressed Ctrl-C at least `seconds` ago."""
    return _interrupted.is_set() and time.monotonic() >= _interrupted_at + seconds


def stop_if_interrupted(step: str) -> None:
    """Raise OxideError after Ctrl-C. Call it right before each step that disrupts or deletes."""
    if is_interrupted():
        raise OxideError(f"interrupted before {step}")


def log_progress(urn: str | None, message: str) -> None:
    """Show a temporary message in the resource's row. Never fails."""
    _log(urn, message, ephemeral=True, severity=engine_pb2.INFO)


def end_progress(urn: str, outcome: str) -> None:
    """Replace the last progress message of a resource, which Pulumi would keep in its row."""
    if urn in _in_progress:
        log_progress(urn, outcome)
        _in_progress.discard(urn)


def log_info(urn: str | None, message: str) -> None:
    """Add a message to the resource's diagnostics, also in a preview. Never fails."""
    _log(urn, message, ephemeral=False, severity=engine_pb2.INFO)


def fact_text(**facts: Any) -> str:
    """Encode values as a log message for `oxide plan`. Return "" in all other runs."""
    return f"{PLAN_DATA} {json.dumps(facts)}" if PLAN_DATA in os.environ else ""


def log_facts(urn: str | None, **facts: Any) -> None:
    """Send values to `oxide plan` through the resource's diagnostics. Never fails."""
    if text := fact_text(**facts):
        log_info(urn, text)


def log_warning(urn: str | None, message: str) -> None:
    """Add a warning to the resource's diagnostics. Never fails."""
    _log(urn, message, ephemeral=False, severity=engine_pb2.WARNING)


def _log(urn: str | None, message: str, *, ephemeral: bool, severity: Any) -> None:
    if _printed and _printed != [message]:
        _printed[:] = [message]
        prefix = "warning: " if severity == engine_pb2.WARNING else ""
        with contextlib.suppress(OSError):
            print(f"{prefix}{message}", file=sys.stderr, flush=True)
    if not _engine:
        return
    if ephemeral:
        _in_progress.add(urn)
    with contextlib.suppress(grpc.RpcError), grpc.insecure_channel(_engine[0]) as channel:
        engine_pb2_grpc.EngineStub(channel).Log(
            engine_pb2.LogRequest(
                severity=severity, message=message, urn=urn or "", ephemeral=ephemeral
            ),
            timeout=5,
        )


def wait_until(
    what: str,
    urn: str | None,
    timeout: float,
    reason_to_wait: Callable[[], str | None],
    interval: float = 2,
    hint: Callable[[], str] = lambda: "",
    silence: tuple[type[OxideError], ...] = (),
) -> None:
    """
    Poll `reason_to_wait` until it returns None, and show its reason in the resource's row.

    Args:
        what: Completes the phrase "waiting for ...".
        hint: Returns text to append to the timeout error.
        silence: Error types that count as a reason to wait.

    Raises:
        WaitTimeoutError: The timeout was reached. The message has the last reason.
        OxideError: The user pressed Ctrl-C.
    """
    reason = shown = None
    quiet_until = time.monotonic() + min(_BOOT_SECONDS, timeout / 2)
    # Poll quickly at first, because many waits end almost at once.
    for _ in _polls(timeout, interval, first_pause=0.25):
        try:
            reason = reason_to_wait()
        except silence as error:
            reason = str(error)
        if reason is None:
            return
        is_expected = _FAILED_REQUEST.search(reason) and time.monotonic() < quiet_until
        message = f"waiting for {what}" if is_expected else f"waiting for {what}: {reason}"
        if message != shown:
            log_progress(urn, message)
            shown = message
    if is_interrupted():
        raise OxideError(f"interrupted while waiting for {what}: {reason}")
    raise WaitTimeoutError(f"timed out waiting for {what} after {timeout:.0f} s: {reason}{hint()}")


def comes_true(
    condition: Callable[[], bool],
    seconds: float,
    interval: float = 1,
    silence: tuple[type[OxideError], ...] = (),
) -> bool:
    """
    Return whether a condition becomes true within `seconds`.

    An error of a type in `silence` is raised only if the last poll fails with it. Ctrl-C raises
    OxideError.
    """
    last_error = None
    for _ in _polls(seconds, interval, first_pause=interval):
        try:
            if condition():
                return True
            last_error = None
        except silence as error:
            last_error = error
    if is_interrupted():
        raise OxideError("interrupted")
    if last_error:
        raise last_error
    return False


def _polls(seconds: float, interval: float, first_pause: float) -> Iterator[None]:
    """Yield at once, then after pauses that double up to `interval`, until timeout or Ctrl-C."""
    end, pause = time.monotonic() + seconds, first_pause
    yield
    while not is_interrupted() and time.monotonic() < end:
        time.sleep(min(pause, interval))
        pause *= 2
        yield
