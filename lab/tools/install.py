"""The installation: virtualenv, tools, the project's own programs, the language host."""

from __future__ import annotations

import fcntl
import os
import platform
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from lab import paths
from lab.tools import launchers, on_path, real_nodes, stamps, virtualenv
from lab.tools.build import build, recipe, remove_leftovers
from lab.tools.catalog import Executable, Tool, language_host, makers_tools, own_programs
from lab.tools.download import Downloads
from lab.tools.errors import InstallError
from lab.tools.progress import Progress

_COMPILER = threading.Lock()
"""Held by the only build: two at a time would compile the same packages twice."""


def install(only: set[str] | None = None, *, everything: bool = False, real: bool = True) -> None:
    """Installs what is missing or made from older sources, with lines about each step.

    Args:
        only: names of the steps to look at: `virtualenv` and the tools'; None for all.
        everything: also what is otherwise installed when it is first used.
        real: whether `everything` includes real nodes, where this machine can run them.

    Raises:
        InstallError: names what could not be installed, why, and the way out.
    """
    if platform.system() != "Linux":
        raise InstallError(
            f"the lab needs Linux, where every address of 127.0.0.0/8 is local; this is "
            f"{platform.system()}. In a Linux virtual machine or container it works"
        )
    if os.environ.get("LAB_INSTALL") == "never":
        raise InstallError(
            f"{', '.join(sorted(only or ['the lab']))} is not installed, and LAB_INSTALL=never "
            "forbids installing it: a test that needs it belongs to `make test-all`"
        )
    if real_nodes.NAME in (only or ()):
        real_nodes.check_machine()
    if only == {"virtualenv"} and virtualenv.is_current():
        # Every command of the Makefile asks for it, also while another installation takes minutes.
        return
    progress = Progress()
    downloads = Downloads(progress)
    paths.BIN.mkdir(parents=True, exist_ok=True)

    def take(tools: list[Tool]) -> None:
        for tool in tools:
            if only is None or tool.name in only:
                now = (everything and not tool.rare) or bool(only) or not tool.on_demand
                _install(tool, progress, downloads, now=now)

    def take_own() -> None:
        if only is None or "virtualenv" in only:
            virtualenv.install(progress)
        # The SDKs in it say which plugins they want.
        take([own_programs()])

    # Some of it waits for the network, some for processors.
    with _alone(progress), ThreadPoolExecutor(1) as beside:
        own = beside.submit(take_own)
        try:
            take(makers_tools())
            own.result()
            if real_nodes.NAME in (only or ()) or (
                everything and real and not real_nodes.missing()
            ):
                real_nodes.install(progress)
        except BaseException:
            progress.stop()
            raise
        if only is None and not (paths.BIN / "pulumi").is_symlink():
            take([language_host()])
            launchers.place_program_starter()
    progress.total()


@contextmanager
def _alone(progress: Progress) -> Iterator[None]:
    """Keeps a second installation into the same checkout waiting."""
    with (paths.LAB / "install.lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            progress.note("another installation is at work here; waiting for it")
            fcntl.flock(lock, fcntl.LOCK_EX)
        remove_leftovers()
        yield


def _install(tool: Tool, progress: Progress, downloads: Downloads, *, now: bool) -> None:
    made_from = _made_from(tool)
    if stamps.is_current(tool.name, made_from, [one.file for one in tool.executables]):
        return
    missing = [one for one in tool.executables if not _linked(one, progress)]
    if not now:
        for one in missing:
            launchers.place_installer(one.file, tool.name)
        return
    if missing := downloads.install(missing):
        with _COMPILER, progress.step(f"building {', '.join(one.file.name for one in missing)}"):
            build(tool, missing, paths.LOG / f"{tool.name}.log", progress)
    stamps.record(tool.name, made_from)


def _linked(one: Executable, progress: Progress) -> bool:
    """Takes a fit program from PATH, where there is one."""
    found = on_path.find(one)
    if found is None:
        return False
    if not one.file.is_symlink() or one.file.resolve() != found:
        one.link_to(found)
        progress.note(f"{one.file.name}: {found} from PATH")
    return True


def _made_from(tool: Tool) -> str:
    pins = [(tool.module / name).read_bytes() for name in ("go.mod", "go.sum")]
    sources = [stamps.source_digest(directory) for directory in tool.sources]
    versions = [one.version for one in tool.executables]
    return stamps.digest([*recipe(tool, tool.executables), *versions, *pins, *sources])
