"""The plugin ends when its engine ends: otherwise it would work beside the next run."""

import os
import socket
import threading
import time
from collections.abc import Callable

_endings: list[Callable[[], None]] = []
"""What this process does before it ends itself."""


def when_engine_is_gone(function: Callable[[], None]) -> Callable[[], None]:
    """Call a function before this process ends itself because its engine is gone."""
    _endings.append(function)
    return function


def watch_engine(address: str) -> None:
    """End this process once nothing listens at the engine's address any more: a killed engine cannot tell its plugins."""
    host, _, port = address.rpartition(":")
    threading.Thread(target=_watch, args=[(host, int(port))], daemon=True).start()


def is_gone(engine: tuple[str, int]) -> bool:
    """Whether nothing listens at an engine's host and port. One that is slow to answer is not gone."""
    try:
        socket.create_connection(engine, timeout=2).close()
    except OSError as error:
        return isinstance(error, ConnectionRefusedError)
    return False


def _watch(engine: tuple[str, int]) -> None:
    time.sleep(1)
    while not is_gone(engine):
        time.sleep(1)
    for end in _endings:
        end()
    os._exit(1)
