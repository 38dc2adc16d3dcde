"""Creates temporary files for credentials that are cleaned up even if the process is killed."""

import fcntl
import os
import re
import shutil
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

SCRATCH_PREFIX: Final = ".oxide-"

_MARK: Final = ".oxide-scratch"
"""The marker file of a scratch directory. It is created once the directory is locked."""

_DESCRIPTOR: Final = re.compile(r"(?:^|[=@])/proc/self/fd/([0-9]+)$")


@contextmanager
def private_file(content: bytes) -> Iterator[Path]:
    """
    Provide a temporary path with this content, readable only by this user.

    On Linux the file is anonymous and in memory, so it disappears with the process. A child process
    must inherit it: see `descriptors`. Other systems get a file in a `scratch_directory`.
    """
    if hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        with open(os.memfd_create("oxide"), "wb") as file:
            os.fchmod(file.fileno(), 0o600)
            file.write(content)
            file.flush()
            yield Path(f"/proc/self/fd/{file.fileno()}")
    else:
        with scratch_directory() as directory:
            (directory / "file").touch(0o600)
            (directory / "file").write_bytes(content)
            yield directory / "file"


def descriptors(command: Iterable[str]) -> list[int]:
    """
    Return the file descriptors that a command must inherit to read the private files that it names.
    """
    return [int(found[1]) for word in command if (found := _DESCRIPTOR.search(word))]


@contextmanager
def scratch_directory(parent: str | Path | None = None) -> Iterator[Path]:
    """
    Create a private temporary directory in `parent` or in the system's temporary directory.

    It is locked while the block runs. If the process is killed, the next call deletes it.
    """
    remove_abandoned(parent)
    with (
        tempfile.TemporaryDirectory(prefix=SCRATCH_PREFIX, dir=parent) as directory,
        _opened(directory) as descriptor,
    ):
        # Some network file systems have no locks. The marker file is then not created, so the
        # directory is never deleted as abandoned.
        with suppress(OSError):
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            Path(directory, _MARK).touch()
        yield Path(directory)


def remove_abandoned(parent: str | Path | None = None) -> list[Path]:
    """Delete this user's scratch directories that no process has locked. Returns their paths."""
    removed = []
    for directory in Path(parent or tempfile.gettempdir()).glob(f"{SCRATCH_PREFIX}*"):
        with suppress(OSError), _opened(directory) as descriptor:
            if os.fstat(descriptor).st_uid == os.getuid() and (directory / _MARK).exists():
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                shutil.rmtree(directory)
                removed.append(directory)
    return removed


@contextmanager
def _opened(directory: str | Path) -> Iterator[int]:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        yield descriptor
    finally:
        os.close(descriptor)
