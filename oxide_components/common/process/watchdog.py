"""
Exits the plugin process when the Pulumi engine that started it is gone, so that the plugin cannot
interfere with the next run.
"""

import os
import socket
import threading
import time
from collections.abc import Callable

_endings: list[Callable[[], None]] = []
"""The cleanup functions to call before the process exits."""


def when_engine_is_gone(function: Callable[[], None]) -> Callable[[], None]:
    """Register a function to call before this process exits because its engine is gone."""
    _endings.append(function)
    return function


def watch_engine(address: str) -> None:
    """
    Start a thread that exits this process once the Pulumi engine's port is closed.

    The engine normally stops its plugins, but it cannot do so if it is killed.
    """
    host, _, port = address.rpartition(":")
    threading.Thread(target=_watch, args=[(host, int(port))], daemon=True).start()


def is_gone(engine: tuple[str, int]) -> bool:
    """
    Return whether the Pulumi engine has exited, judged by its port refusing connections. If the
    connection only times out, return False.
    """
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
