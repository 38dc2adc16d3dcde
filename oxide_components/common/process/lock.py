"""A file lock that keeps two processes on one machine from changing a cluster at once."""

import contextlib
import hashlib
import os
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

lazy from filelock import FileLock, Timeout

from oxide_components.errors import OxideError

from .progress import comes_true, log_progress

LOCK_TIMEOUT = 1800.0
"""
The timeout in seconds for acquiring the cluster lock. It is long enough for the lock's holder to
add or reboot two nodes.
"""

_held = threading.local()
"""
Thread-local state. Its attribute `paths` is the set of cluster locks that the current thread holds,
each as the path of the lock file without its suffix.
"""

_guard = threading.Lock()
"""
A mutex for creating, acquiring and releasing the file locks. Never wait for a file lock while
holding this mutex, because other threads need it to release their file locks.
"""


@contextlib.contextmanager
def cluster_lock(key: str) -> Iterator[None]:
    """
    Lock a cluster against other processes on this machine. Threads of one process share the lock.

    The threads of one process could therefore hold the lock forever between them, and starve other
    processes. A second file lock, `.queue`, prevents that. A thread holds `.queue` while it waits
    for the cluster lock, so new threads of other processes have to wait behind it.
    """
    digest = hashlib.sha256(key.encode()).hexdigest()[:16]
    path = Path(tempfile.gettempdir()) / f"oxide-{os.getuid()}-{digest}"
    paths: set[Path] = vars(_held).setdefault("paths", set())
    if path in paths:
        yield
        return
    with contextlib.ExitStack() as cleanup:
        with _file_lock(path.with_suffix(".queue")):
            cleanup.enter_context(_file_lock(path.with_suffix(".lock")))
        paths.add(path)
        cleanup.callback(paths.remove, path)
        yield


def keep_others_waiting() -> None:
    """
    Signal that this thread is still working, so that other processes that wait for its cluster
    locks do not time out. Call it regularly during long waits.
    """
    for path in vars(_held).get("paths", ()):
        path.with_suffix(".alive").touch(0o600)


def _last_sign_of_life(path: Path) -> int:
    with contextlib.suppress(FileNotFoundError):
        return path.with_suffix(".alive").stat().st_mtime_ns
    return 0


@contextlib.contextmanager
def _file_lock(path: Path) -> Iterator[None]:
    with _guard:
        lock = FileLock(path, mode=0o600, thread_local=False, is_singleton=True)

    def is_ours() -> bool:
        with contextlib.suppress(Timeout), _guard:
            lock.acquire(blocking=False)
            return True
        log_progress(None, "waiting for other changes to this cluster")
        return False

    seen = _last_sign_of_life(path)
    while not comes_true(is_ours, LOCK_TIMEOUT):
        before = seen
        seen = _last_sign_of_life(path)
        if seen == before:
            raise OxideError(
                "timed out waiting for other changes to this cluster. Another `pulumi` or `oxide` "
                "process on this machine may be stuck. Stop that process, then try again"
            )
    try:
        yield
    finally:
        with _guard:
            lock.release()
