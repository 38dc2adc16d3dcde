"""Downloads upstream releases, so that the tools need not be compiled."""

import os
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Any
from urllib.parse import urlsplit

from lab import paths
from lab.tools import releases
from lab.tools.build import PREFIX
from lab.tools.catalog import Executable
from lab.tools.errors import InstallError
from lab.tools.fetch import FetchError, connection_error, fetch
from lab.tools.progress import Progress
from lab.tools.releases import Release

PROBE_TIMEOUT = 5.0
"""Timeout for a server's first response, in seconds. A slower server is not tried again."""


class Downloads:
    """The downloads of one installation."""

    def __init__(self, progress: Progress) -> None:
        """
        Reads LAB_TOOLS. Sends no request yet.

        Args:
            progress: receives a line for each download and each failure.

        Raises:
            InstallError: LAB_TOOLS is invalid.
        """
        self._progress = progress
        self._mode = os.environ.get("LAB_TOOLS", "")
        if self._mode not in ("", "download", "build"):
            raise InstallError(
                f"LAB_TOOLS={self._mode} is neither `download` nor `build`: unset it to build "
                "only the tools that cannot be downloaded"
            )
        self._server_errors: dict[str, str] = {}
        """The error of each probed server. Empty for a reachable server."""
        self._reported: set[str] = set()
        self._probe_lock = threading.Lock()

    def install(self, missing: list[Executable]) -> list[Executable]:
        """Installs what can be downloaded and returns the rest, which has to be built.

        Raises:
            InstallError: something cannot be downloaded, and LAB_TOOLS allows nothing else.
        """
        if self._mode == "build":
            return missing
        wanted: dict[Release, tuple[str, ...]] = {}
        for executable in missing:
            if executable.release and not all(
                (_download_dir(executable.release) / name).exists() for name in executable.names
            ):
                wanted[executable.release] = (
                    *wanted.get(executable.release, ()),
                    *executable.names,
                )
        problems = self._fetch(wanted)
        rest = []
        for executable in missing:
            if executable.release is None or executable.release in problems:
                rest.append(executable)
            else:
                executable.link_to(_download_dir(executable.release) / executable.file.name)
        if rest and self._mode == "download":
            unknown = [
                f"{executable.file.name}: no published release"
                for executable in rest
                if not executable.release
            ]
            raise InstallError(
                f"some tools cannot be downloaded ({'; '.join([*_distinct(problems), *unknown])}): "
                "unset LAB_TOOLS to build them"
            )
        for problem in _distinct(problems):
            if problem not in self._reported:
                self._reported.add(problem)
                self._progress.note(f"{problem}; building instead")
        return rest

    def _fetch(self, wanted: Mapping[Release, tuple[str, ...]]) -> dict[Release, str]:
        """Downloads programs concurrently, and returns the error of each release that failed."""
        self._probe_servers(wanted)
        unreachable = {server: why for server, why in self._server_errors.items() if why}
        message = (
            f"{', '.join(unreachable)} cannot be reached ({', '.join(_distinct(unreachable))})"
        )
        problems = {release: message for release in wanted if _server(release) in unreachable}
        waiting = {release: names for release, names in wanted.items() if release not in problems}
        if not waiting:
            return problems
        step = f"downloading {', '.join(name for name, *_ in waiting.values())}"
        with self._progress.step(step), _fetching(dict(waiting)) as results:
            while waiting:
                try:
                    release, directory, problem = results.get(timeout=1)
                except Empty:
                    rest = ", ".join(name for name, *_ in waiting.values())
                    self._progress.news(f"still downloading: {rest}")
                    continue
                names = waiting.pop(release)
                if problem:
                    problems[release] = f"{names[0]}: {problem}"
                    continue
                download_dir = _download_dir(release)
                download_dir.mkdir(parents=True, exist_ok=True)
                for name in names:
                    (directory / name).replace(download_dir / name)
        return problems

    def _probe_servers(self, wanted: Iterable[Release]) -> None:
        """Probes all servers concurrently, each at most once."""
        errors: dict[str, str] = {}

        def probe(server: str, release: Release) -> None:
            errors[server] = connection_error(releases.address(release.path), PROBE_TIMEOUT)

        with self._probe_lock:
            new = {
                _server(release): release
                for release in wanted
                if _server(release) not in self._server_errors
            }
            _wait(
                [_start(probe, server, release) for server, release in new.items()], PROBE_TIMEOUT
            )
            # A DNS lookup can outlast the timeout. Its late result is ignored.
            for server in new:
                self._server_errors[server] = errors.get(
                    server, f"timed out after {PROBE_TIMEOUT:g} s"
                )


@contextmanager
def _fetching(
    wanted: Mapping[Release, tuple[str, ...]],
) -> Iterator[SimpleQueue[tuple[Release, Path, str]]]:
    """
    Fetches releases concurrently while the block runs, and deletes their temporary files
    afterwards.

    Yields:
        Each finished release, the directory with its programs, and the error, if any.
    """
    results: SimpleQueue[tuple[Release, Path, str]] = SimpleQueue()
    stop = threading.Event()

    def work(release: Release, directory: Path) -> None:
        problem = ""
        try:
            fetch(release, set(wanted[release]), directory, stop)
        except FetchError as error:
            problem = str(error)
        except Exception as error:  # the caller waits for a result, whatever the error
            problem = f"{releases.address(release.path)}: {error}"
        results.put((release, directory, problem))

    paths.LAB.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=paths.LAB, prefix=PREFIX) as folder:
        threads = []
        try:
            for number, release in enumerate(wanted):
                directory = Path(folder, str(number))
                directory.mkdir()
                threads.append(_start(work, release, directory))
            yield results
        finally:
            # Threads that write must stop before the directory is deleted. Threads that wait for a
            # server may keep running.
            stop.set()
            _wait(threads, 1)


def _download_dir(release: Release) -> Path:
    return paths.DOWNLOADS / release.path


def _server(release: Release) -> str:
    return urlsplit(releases.address(release.path)).netloc


def _distinct(problems: Mapping[Any, str]) -> list[str]:
    return list(dict.fromkeys(problems.values()))


def _start(work: Any, *arguments: Any) -> threading.Thread:
    # Use a daemon thread, so that a hanging server does not delay the exit.
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


def _wait(threads: list[threading.Thread], seconds: float) -> None:
    """Waits for all threads, at most `seconds` in total."""
    deadline = time.monotonic() + seconds
    for thread in threads:
        thread.join(max(0, deadline - time.monotonic()))
