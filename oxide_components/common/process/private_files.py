"""
Creates temporary files for credentials. The files are cleaned up even if the process is killed.
"""

import fcntl
import os
import re
import shutil
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, Final

SCRATCH_PREFIX: Final = ".oxide-"

_MARK: Final = ".oxide-scratch"
"""
The name of the file that marks a directory as created by `scratch_directory`. The file is created
only after the directory is locked, so a directory that has it but is not locked is abandoned.
"""

_OPEN_FILES: Final = Path("/proc/self/fd")
_DESCRIPTOR: Final = re.compile(rf"(?:^|[=@]){_OPEN_FILES}/([0-9]+)$")


@contextmanager
def private_file(content: bytes) -> Iterator[Path]:
    """
    Yield the path of a temporary file that has this content and is readable only by this user.

    On Linux the file has no name, so it disappears with the process. To read it, a child process
    must inherit its file descriptor: see `descriptors`. On other systems, the file is created in a
    `scratch_directory`.
    """
    if _OPEN_FILES.is_dir():
        with _nameless_file() as file:
            os.fchmod(file.fileno(), 0o600)
            file.write(content)
            file.flush()
            yield _OPEN_FILES / str(file.fileno())
    else:
        with scratch_directory() as directory:
            (directory / "file").touch(0o600)
            (directory / "file").write_bytes(content)
            yield directory / "file"


def _nameless_file() -> IO[bytes]:
    """Return a file in memory if possible. Portable builds of Python lack `memfd_create`."""
    if hasattr(os, "memfd_create"):
        return open(os.memfd_create("oxide"), "wb")
    return tempfile.TemporaryFile()


def descriptors(command: Iterable[str]) -> list[int]:
    """
    Return the file descriptors of the `private_file` paths in a command line. The command must
    inherit these descriptors to read the files.
    """
    return [int(match[1]) for word in command if (match := _DESCRIPTOR.search(word))]


@contextmanager
def scratch_directory(parent: str | Path | None = None) -> Iterator[Path]:
    """
    Create a private temporary directory in `parent` or in the system's temporary directory.

    The directory is locked during the `with` block, and deleted afterwards. If the process is
    killed, the next call of this function deletes the abandoned directory.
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
    """
    Delete the directories that `scratch_directory` created for this user and that no process has
    locked any more. Return their paths.
    """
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
