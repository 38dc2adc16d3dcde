"""Locks that let several installations work in one checkout."""

import fcntl
from collections.abc import Iterator
from contextlib import contextmanager
from typing import IO

from lab import paths
from lab.tools.build import remove_leftovers
from lab.tools.progress import Progress


@contextmanager
def installation() -> Iterator[None]:
    """Registers a running installation. The only running one cleans up after killed ones."""
    with _open("install") as lock:
        if _try(lock):
            remove_leftovers()
        fcntl.flock(lock, fcntl.LOCK_SH)
        yield


@contextmanager
def step(name: str, progress: Progress) -> Iterator[None]:
    """Locks one step, and waits if another installation is running that step."""
    with _open(name) as lock:
        if not _try(lock):
            progress.note(f"{name}: waiting for another installation")
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@contextmanager
def step_if_free(name: str) -> Iterator[bool]:
    """Locks one step without waiting. Yields False if another installation is running it."""
    with _open(name) as lock:
        yield _try(lock)


def _open(name: str) -> IO[str]:
    folder = paths.LAB / "locks"
    folder.mkdir(parents=True, exist_ok=True)
    return (folder / name).open("w")


def _try(lock: IO[str]) -> bool:
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
