"""Downloads upstream releases, so that the tools need not be compiled."""

from __future__ import annotations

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
from lab.tools.fetch import FetchError, fetch, silence
from lab.tools.progress import Progress
from lab.tools.releases import Release

ANSWER = 5.0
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
        self._way = os.environ.get("LAB_TOOLS", "")
        if self._way not in ("", "download", "build"):
            raise InstallError(
                f"LAB_TOOLS={self._way} is neither `download` nor `build`: unset it to build "
                "only the tools that cannot be downloaded"
            )
        self._servers: dict[str, str] = {}
        """The error of each probed server. Empty for a reachable server."""
        self._told: set[str] = set()
        self._asking = threading.Lock()

    def install(self, missing: list[Executable]) -> list[Executable]:
        """Installs what can be downloaded and returns the rest, which has to be built.

        Raises:
            InstallError: something cannot be downloaded, and LAB_TOOLS allows nothing else.
        """
        if self._way == "build":
            return missing
        wanted: dict[Release, tuple[str, ...]] = {}
        for one in missing:
            if one.release and not all((_home(one.release) / name).exists() for name in one.names):
                wanted[one.release] = (*wanted.get(one.release, ()), *one.names)
        problems = self._fetch(wanted)
        rest = []
        for one in missing:
            if one.release is None or one.release in problems:
                rest.append(one)
            else:
                one.link_to(_home(one.release) / one.file.name)
        if rest and self._way == "download":
            unknown = [f"{one.file.name}: no published release" for one in rest if not one.release]
            raise InstallError(
                f"some tools cannot be downloaded ({'; '.join([*_once(problems), *unknown])}): "
                "unset LAB_TOOLS to build them"
            )
        for problem in _once(problems):
            if problem not in self._told:
                self._told.add(problem)
                self._progress.note(f"{problem}; building instead")
        return rest

    def _fetch(self, wanted: Mapping[Release, tuple[str, ...]]) -> dict[Release, str]:
        """Downloads programs concurrently, and returns the error of each release that failed."""
        self._ask(wanted)
        silent = {server: why for server, why in self._servers.items() if why}
        told = f"{', '.join(silent)} cannot be reached ({', '.join(_once(silent))})"
        problems = {one: told for one in wanted if _server(one) in silent}
        waiting = {one: names for one, names in wanted.items() if one not in problems}
        if not waiting:
            return problems
        step = f"downloading {', '.join(name for name, *_ in waiting.values())}"
        with self._progress.step(step), _fetching(dict(waiting)) as done:
            while waiting:
                try:
                    release, place, problem = done.get(timeout=1)
                except Empty:
                    rest = ", ".join(name for name, *_ in waiting.values())
                    self._progress.news(f"still downloading: {rest}")
                    continue
                names = waiting.pop(release)
                if problem:
                    problems[release] = f"{names[0]}: {problem}"
                    continue
                home = _home(release)
                home.mkdir(parents=True, exist_ok=True)
                for name in names:
                    (place / name).replace(home / name)
        return problems

    def _ask(self, wanted: Iterable[Release]) -> None:
        """Probes all servers concurrently, each at most once."""
        found: dict[str, str] = {}

        def ask(server: str, release: Release) -> None:
            found[server] = silence(releases.address(release.path), ANSWER)

        with self._asking:
            new = {_server(one): one for one in wanted if _server(one) not in self._servers}
            _wait([_start(ask, server, release) for server, release in new.items()], ANSWER)
            # A DNS lookup can outlast the timeout. Its late result is ignored.
            for server in new:
                self._servers[server] = found.get(server, f"timed out after {ANSWER:g} s")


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
    done: SimpleQueue[tuple[Release, Path, str]] = SimpleQueue()
    stop = threading.Event()

    def work(release: Release, place: Path) -> None:
        problem = ""
        try:
            fetch(release, set(wanted[release]), place, stop)
        except FetchError as error:
            problem = str(error)
        except Exception as error:  # whatever it is, somebody waits for the answer
            problem = f"{releases.address(release.path)}: {error}"
        done.put((release, place, problem))

    paths.LAB.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=paths.LAB, prefix=PREFIX) as folder:
        threads = []
        try:
            for number, release in enumerate(wanted):
                place = Path(folder, str(number))
                place.mkdir()
                threads.append(_start(work, release, place))
            yield done
        finally:
            # Threads that write must stop before the directory is deleted. Threads that wait for a
            # server may keep running.
            stop.set()
            _wait(threads, 1)


def _home(release: Release) -> Path:
    return paths.DOWNLOADS / release.path


def _server(release: Release) -> str:
    return urlsplit(releases.address(release.path)).netloc


def _once(problems: Mapping[Any, str]) -> list[str]:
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
