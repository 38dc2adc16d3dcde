"""What a life cycle tells the user while it works, and how it waits."""

import contextlib
import json
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import grpc
from pulumi.runtime.proto import engine_pb2, engine_pb2_grpc

from oxide_components.errors import OxideError
from oxide_components.facts.naming import FACTS

_engine: list[str] = []
"""Address of the engine; none outside the plugin, as in tests."""

_printed: list[str] = []
"""The last message on the terminal; empty unless a command shows them there."""

_interrupted = threading.Event()
_interrupted_at = float("-inf")


def report_to(engine: str) -> None:
    """Show messages in the display of the engine at this address."""
    _engine[:] = [engine]


@contextlib.contextmanager
def on_terminal() -> Iterator[None]:
    """Print messages, for a command. The first Ctrl-C stops at a safe point, the second at once."""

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
    """End every wait of this process: the user has pressed Ctrl-C."""
    global _interrupted_at
    _interrupted_at = time.monotonic()
    _interrupted.set()


def is_interrupted(seconds: float = 0) -> bool:
    """Whether the user has pressed Ctrl-C, so many seconds ago: for what is better brought to its end, if that is near."""
    return _interrupted.is_set() and time.monotonic() >= _interrupted_at + seconds


def stop_if_interrupted(step: str) -> None:
    """Raise OxideError after Ctrl-C. Call it right before each step that disrupts or deletes."""
    if is_interrupted():
        raise OxideError(f"interrupted before {step}")


def log_progress(urn: str | None, message: str) -> None:
    """Show a passing message beside the resource while it works. Never fails."""
    _log(urn, message, ephemeral=True, severity=engine_pb2.INFO)


def log_info(urn: str | None, message: str) -> None:
    """Leave a message under the resource, in a preview as well. Never fails."""
    _log(urn, message, ephemeral=False, severity=engine_pb2.INFO)


def fact_text(**facts: Any) -> str:
    """Facts as the message that `oxide plan` reads; empty for everybody else, because people have a sentence about them."""
    return f"{FACTS} {json.dumps(facts)}" if FACTS in os.environ else ""


def log_facts(urn: str | None, **facts: Any) -> None:
    """Leave such a message under the resource. Never fails."""
    if text := fact_text(**facts):
        log_info(urn, text)


def log_warning(urn: str | None, message: str) -> None:
    """Leave a warning under the resource. Never fails."""
    _log(urn, message, ephemeral=False, severity=engine_pb2.WARNING)


def _log(urn: str | None, message: str, *, ephemeral: bool, severity: Any) -> None:
    if _printed and _printed != [message]:
        _printed[:] = [message]
        prefix = "warning: " if severity == engine_pb2.WARNING else ""
        with contextlib.suppress(OSError):
            print(f"{prefix}{message}", file=sys.stderr, flush=True)
    if not _engine:
        return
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
    Call `reason_to_wait` until it returns None, and show each new reason beside the resource. Errors in `silence` are reasons, too.

    Raises OxideError with the last reason if the user interrupts the run, and with the hint after it if time is up.
    """
    reason = shown = None
    # The first looks follow each other sooner, because much is there almost at once.
    for _ in _looks(timeout, interval, first_pause=0.25):
        try:
            reason = reason_to_wait()
        except silence as error:
            reason = str(error)
        if reason is None:
            return
        if reason != shown:
            log_progress(urn, f"{reason}; waiting for {what}")
            shown = reason
    if is_interrupted():
        raise OxideError(f"{what}: interrupted while waiting: {reason}")
    raise OxideError(f"{what}: not within {timeout:.0f} s: {reason}{hint()}")


def comes_true(
    condition: Callable[[], bool],
    seconds: float,
    interval: float = 1,
    silence: tuple[type[OxideError], ...] = (),
) -> bool:
    """Whether a condition holds within some seconds. An error in `silence` is raised only by the last look; an interrupt raises OxideError."""
    silent = None
    for _ in _looks(seconds, interval, first_pause=interval):
        try:
            if condition():
                return True
            silent = None
        except silence as error:
            silent = error
    if is_interrupted():
        raise OxideError("interrupted")
    if silent:
        raise silent
    return False


def _looks(seconds: float, interval: float, first_pause: float) -> Iterator[None]:
    """One look at once, and more until time is up or the run is interrupted. The pauses double up to `interval` seconds."""
    end, pause = time.monotonic() + seconds, first_pause
    yield
    while not is_interrupted() and time.monotonic() < end:
        time.sleep(min(pause, interval))
        pause *= 2
        yield
