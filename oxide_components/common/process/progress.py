"""Progress messages for the user, waits with a timeout, and the handling of Ctrl-C."""

import contextlib
import json
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Final

import grpc
from pulumi.runtime import Settings
from pulumi.runtime.proto import engine_pb2

from oxide_components.common.facts.naming import PLAN_DATA
from oxide_components.errors import OxideError
from oxide_components.messages.own_command import spelled

from .failed_requests import failed_request, watching_requests

_BOOT_SECONDS: Final = 180
"""
Seconds at the start of a wait during which `wait_until` hides request errors from its progress
message. Such errors are normal while a node boots. This period is at most half of the wait's
timeout.
"""

_QUIET_SECONDS: Final = 10
"""Seconds that a delay may last before `delay_notice` reports it."""


@dataclass
class _Destination:
    """Where the messages of this process go."""

    engine: Any = None
    """The client of the Pulumi engine, if this process is the provider plugin."""
    is_terminal: bool = False
    last_printed: str = ""
    wording: Callable[[str, str | None], str] = lambda message, _urn: spelled(message)
    """Adapts a message about a resource to the project."""


_destination = _Destination()

_in_progress: dict[str | None, str] = {}
"""The progress messages that Pulumi shows now, by URN."""

_working_on: ContextVar[str | None] = ContextVar("working_on", default=None)

_interrupted = threading.Event()
_interrupted_at = float("-inf")


class WaitTimeoutError(OxideError):
    """The condition that `wait_until` was waiting for was not met before the timeout."""


class _Connection(Settings):
    """Keeps its attributes to itself. Those of `Settings` are shared by all instances."""

    engine: Any = None

    def __setattr__(self, name: str, value: object) -> None:
        vars(self)[name] = value


def report_to(engine: str) -> None:
    """Send all later progress and log messages to the Pulumi engine at this address."""
    # Let the SDK connect, because it knows whether and how the engine authenticates its clients.
    _destination.engine = _Connection(project=None, stack=None, engine=engine).engine


def word_with(wording: Callable[[str, str | None], str]) -> None:
    _destination.wording = wording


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
    _destination.is_terminal = True
    _destination.last_printed = ""
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)
        _destination.is_terminal = False


def interrupt() -> None:
    """
    Record that the user has pressed Ctrl-C, which aborts all `wait_until` and `comes_true` calls in
    this process.
    """
    global _interrupted_at
    _interrupted_at = time.monotonic()
    _interrupted.set()


def is_interrupted(seconds: float = 0) -> bool:
    """Return whether the user pressed Ctrl-C at least `seconds` ago."""
    return _interrupted.is_set() and time.monotonic() >= _interrupted_at + seconds


def stop_if_interrupted(step: str) -> None:
    """
    Raise OxideError if the user has pressed Ctrl-C. Call it right before each disruptive or
    destructive operation. `step` names that operation in the error message.
    """
    if is_interrupted():
        raise OxideError(f"interrupted before {step}")


def log_progress(urn: str | None, message: str) -> None:
    """
    Show a temporary status message next to the resource in Pulumi's progress display. Never fails.
    """
    _log(urn, message, ephemeral=True, severity=engine_pb2.INFO)


def end_progress(urn: str, outcome: str) -> None:
    """
    Replace a resource's last progress message with `outcome`, such as "done". Pulumi would
    otherwise keep showing the outdated message after the operation has ended.
    """
    if urn in _in_progress:
        log_progress(urn, outcome)
        _in_progress.pop(urn, None)


def working_on(urn: str) -> contextlib.AbstractContextManager[object]:
    """Show the delays within the block next to this resource."""
    return _working_on.set(urn)


@contextlib.contextmanager
def delay_notice() -> Iterator[Callable[[str], None]]:
    """
    Yield a function that says why a client is waiting, once the block has lasted a while.

    The resource's earlier progress message returns after the block.
    """
    urn = _working_on.get()
    earlier = _in_progress.get(urn)
    quiet_until = time.monotonic() + _QUIET_SECONDS
    shown = None

    def report(reason: str) -> None:
        nonlocal shown
        if reason != shown and time.monotonic() >= quiet_until:
            log_progress(urn, f"{reason} ({earlier})" if earlier else reason)
            shown = reason

    try:
        yield report
    finally:
        if shown and _destination.engine:
            log_progress(urn, earlier or "no longer waiting")


def log_info(urn: str | None, message: str) -> None:
    """Add a message to the resource's diagnostics, also in a preview. Never fails."""
    _log(urn, message, ephemeral=False, severity=engine_pb2.INFO)


def fact_text(**facts: Any) -> str:
    """
    Encode the keyword arguments as a log message that `oxide plan` parses from the preview's
    output. Return "" if `oxide plan` did not start this run.
    """
    return f"{PLAN_DATA} {json.dumps(facts)}" if PLAN_DATA in os.environ else ""


def log_facts(urn: str | None, **facts: Any) -> None:
    """Send values to `oxide plan` through the resource's diagnostics. Never fails."""
    if text := fact_text(**facts):
        log_info(urn, text)


def log_warning(urn: str | None, message: str) -> None:
    """Add a warning to the resource's diagnostics. Never fails."""
    _log(urn, message, ephemeral=False, severity=engine_pb2.WARNING)


def _log(urn: str | None, message: str, *, ephemeral: bool, severity: Any) -> None:
    message = _destination.wording(message, urn)
    if _destination.is_terminal and message != _destination.last_printed:
        _destination.last_printed = message
        _print(message, severity)
    if _destination.engine is None:
        return
    if ephemeral:
        _in_progress[urn] = message
    try:
        _destination.engine.Log(
            engine_pb2.LogRequest(
                severity=severity, message=message, urn=urn or "", ephemeral=ephemeral
            ),
            timeout=5,
        )
    except grpc.RpcError:
        if not ephemeral:
            # The engine also shows a plugin's stderr.
            _print(message, severity)


def _print(message: str, severity: Any) -> None:
    prefix = "warning: " if severity == engine_pb2.WARNING else ""
    with contextlib.suppress(OSError):
        print(f"{prefix}{message}", file=sys.stderr, flush=True)


def wait_until(
    what: str,
    urn: str | None,
    timeout: float,
    reason_to_wait: Callable[[], str | None],
    interval: float = 2,
    hint: Callable[[], str] = lambda: "",
    silence: tuple[type[OxideError], ...] = (),
    *,
    headline: Callable[[], str] = lambda: "",
) -> None:
    """
    Poll `reason_to_wait` until it returns None. Until then, show the string that it returns as the
    progress message of the resource `urn`. A failed request is shown only if the wait lasts long.

    Args:
        what: Completes the phrase "waiting for ...".
        hint: Returns text to append to the timeout error.
        silence: Exception types from `reason_to_wait` that do not end the polling. The exception's
            message is used as the reason to wait.
        headline: Returns words to put first, because Pulumi cuts the message at the screen's edge.

    Raises:
        WaitTimeoutError: The timeout was reached. The message includes the last reason to wait.
        OxideError: The user pressed Ctrl-C.
    """
    reason = shown = None
    quiet_until = time.monotonic() + min(_BOOT_SECONDS, timeout / 2)
    with watching_requests() as quotes_failure:
        # Poll quickly at first, because many waits end almost at once.
        for _ in _polls(timeout, interval, first_pause=0.25):
            try:
                reason = reason_to_wait()
            except silence as error:
                reason = failed_request(str(error))
            if reason is None:
                return
            is_expected = quotes_failure(reason) and time.monotonic() < quiet_until
            message = f"waiting for {what}" if is_expected else f"waiting for {what}: {reason}"
            if first_words := headline():
                message = f"{first_words}; {message}"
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
    Poll `condition`, and return whether it becomes true within `seconds`.

    If `condition` raises an exception of a type in `silence`, polling continues. That exception is
    raised only if it occurs in the last poll. Ctrl-C raises OxideError.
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
    """
    Yield once for each poll, until `seconds` have passed or the user presses Ctrl-C.

    The first yield is immediate. The pause between yields starts at `first_pause`, and doubles up
    to `interval`.
    """
    end = time.monotonic() + seconds
    pause = first_pause
    yield
    while not is_interrupted() and time.monotonic() < end:
        time.sleep(min(pause, interval))
        pause *= 2
        yield
