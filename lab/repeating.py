"""Polls in a background thread while a block runs."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Event, Thread


@contextmanager
def repeated(poll: Callable[[], object], pause: float) -> Iterator[None]:
    """Call a function in a thread every `pause` seconds until the block ends."""
    stop = Event()

    def run() -> None:
        while not stop.wait(pause):
            poll()

    thread = Thread(target=run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
