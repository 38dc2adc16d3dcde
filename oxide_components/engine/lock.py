"""Two processes on one machine never work on one cluster at once: the plugins of two pools, or two runs."""

import contextlib
import hashlib
import os
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

from oxide_components.errors import OxideError

from .progress import comes_true, log_progress

PATIENCE = 1800.0
"""Seconds that a process waits for another one: as long as two nodes may take to join or to restart."""

_held = threading.local()
"""`paths` has the paths, without suffix, of the locks that the thread holds."""

_guard = threading.Lock()
"""Held for a moment only, never while anybody waits: others need it to release theirs."""


@contextlib.contextmanager
def cluster_lock(key: str) -> Iterator[None]:
    """
    Keep other processes on this machine away from a cluster. The threads of one process share it.

    A process that waits holds a second lock, the queue, which every thread has to pass. Otherwise
    threads that overlap would never release the cluster.
    """
    digest = hashlib.sha256(key.encode()).hexdigest()[:16]
    path = Path(tempfile.gettempdir()) / f"oxide-{os.getuid()}-{digest}"
    paths: set[Path] = vars(_held).setdefault("paths", set())
    if path in paths:
        yield
        return
    with contextlib.ExitStack() as held:
        with _file_lock(path.with_suffix(".queue")):
            held.enter_context(_file_lock(path.with_suffix(".lock")))
        paths.add(path)
        held.callback(paths.remove, path)
        yield


def keep_others_waiting() -> None:
    """Extend the timeout of other processes. Call it often in a wait that can take hours."""
    for path in vars(_held).get("paths", ()):
        path.with_suffix(".alive").touch(0o600)


def _last_sign_of_life(path: Path) -> int:
    with contextlib.suppress(FileNotFoundError):
        return path.with_suffix(".alive").stat().st_mtime_ns
    return 0


@contextlib.contextmanager
def _file_lock(path: Path) -> Iterator[None]:
    # Its import takes longer than what a preview needs of this module.
    from filelock import FileLock, Timeout

    with _guard:
        lock = FileLock(path, mode=0o600, thread_local=False, is_singleton=True)

    def is_ours() -> bool:
        with contextlib.suppress(Timeout), _guard:
            lock.acquire(blocking=False)
            return True
        log_progress(None, "waiting for other changes to this cluster")
        return False

    seen = _last_sign_of_life(path)
    while not comes_true(is_ours, PATIENCE):
        before, seen = seen, _last_sign_of_life(path)
        if seen == before:
            raise OxideError(
                "other changes of this cluster do not end: another run on this machine may hang; "
                "end it"
            )
    try:
        yield
    finally:
        with _guard:
            lock.release()
