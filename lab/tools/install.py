"""Installs the virtualenv, the tools, the lab's own programs and the language host."""

import os
import platform
import threading
from concurrent.futures import ThreadPoolExecutor

from lab import paths
from lab.tools import launchers, locks, on_path, real_nodes, stamps, virtualenv
from lab.tools.build import build, recipe
from lab.tools.catalog import (
    Executable,
    Tool,
    kubernetes_plugin,
    language_host,
    own_programs,
    talos_plugin,
    upstream_tools,
)
from lab.tools.download import Downloads
from lab.tools.errors import InstallError
from lab.tools.forecast import PACKAGES
from lab.tools.progress import Progress

_COMPILER = threading.Lock()
"""Serializes builds: two at a time would compile the same packages twice."""


def install(only: set[str] | None = None, *, everything: bool = False, real: bool = True) -> None:
    """
    Installs everything that is missing or outdated, and prints progress.

    Args:
        only: the steps to run, `virtualenv` or tool names. None runs all.
        everything: also install the tools that are otherwise installed on first use.
        real: whether `everything` includes real nodes, if this machine supports them.

    Raises:
        InstallError: a step failed. The message states the reason and the fix.
    """
    progress = Progress(PACKAGES if only is None else only)
    if only == {"virtualenv"}:
        # This is all that `make check` needs, and it works on any system.
        _install_virtualenv(progress)
        return
    if platform.system() != "Linux":
        raise InstallError(
            f"the lab needs Linux, where every address of 127.0.0.0/8 is local; this is "
            f"{platform.system()}. Use the dev container (docs/lab.md); `make check` works here"
        )
    if os.environ.get("LAB_INSTALL") == "never":
        raise InstallError(
            f"{', '.join(sorted(only or ['the lab']))} is not installed, and LAB_INSTALL=never "
            "forbids installing it: a test that needs it belongs to `make test-all`"
        )
    if real_nodes.NAME in (only or ()):
        real_nodes.check_machine()
    if only is None:
        virtualenv.check_python()
    downloads = Downloads(progress)
    paths.BIN.mkdir(parents=True, exist_ok=True)

    def install_tools(tools: list[Tool]) -> None:
        for tool in tools:
            if only is not None and tool.name not in only:
                continue
            if only or not tool.on_demand or (everything and not tool.rare):
                _install(tool, progress, downloads)
                progress.forecast.finish(tool.name)
            else:
                _install_on_first_use(tool, progress)

    def install_own_programs() -> None:
        if only is None or "virtualenv" in only:
            _install_virtualenv(progress)
        # The virtualenv comes first, because its SDKs determine the plugin versions.
        install_tools([own_programs(), kubernetes_plugin(), talos_plugin()])

    # Run both parts concurrently: some steps wait for the network, others for the CPU.
    with locks.installation(), ThreadPoolExecutor(1) as executor:
        own = executor.submit(install_own_programs)
        try:
            install_tools(upstream_tools())
            own.result()
            if real_nodes.NAME in (only or ()) or (
                everything and real and not real_nodes.missing()
            ):
                with locks.step(real_nodes.NAME, progress):
                    real_nodes.install(progress)
        except BaseException:
            progress.stop()
            raise
        if only is None and not (paths.BIN / "pulumi").is_symlink():
            install_tools([language_host()])
            launchers.place_program_starter()
    progress.total()


def _install_virtualenv(progress: Progress) -> None:
    with locks.step("virtualenv", progress):
        virtualenv.install(progress)


def _install(tool: Tool, progress: Progress, downloads: Downloads) -> None:
    with locks.step(tool.name, progress):
        input_hash = _input_hash(tool)
        if _is_current(tool, input_hash):
            return
        if missing := downloads.install(_not_on_path(tool, progress)):
            names = ", ".join(executable.file.name for executable in missing)
            with _COMPILER, progress.step(f"building {names}"):
                build(tool, missing, paths.LOG / f"{tool.name}.log", progress)
        stamps.record(tool.name, input_hash)


def _install_on_first_use(tool: Tool, progress: Progress) -> None:
    with locks.step_if_free(tool.name) as is_free:
        if is_free and not _is_current(tool, _input_hash(tool)):
            for executable in _not_on_path(tool, progress):
                launchers.place_installer(executable.file, tool.name)


def _is_current(tool: Tool, input_hash: str) -> bool:
    return stamps.is_current(
        tool.name, input_hash, [executable.file for executable in tool.executables]
    )


def _not_on_path(tool: Tool, progress: Progress) -> list[Executable]:
    return [
        executable for executable in tool.executables if not _link_from_path(executable, progress)
    ]


def _link_from_path(executable: Executable, progress: Progress) -> bool:
    """Links a compatible program from PATH, and returns whether there was one."""
    program = on_path.find(executable)
    if program is None:
        return False
    if not executable.file.is_symlink() or executable.file.resolve() != program:
        executable.link_to(program)
        progress.note(f"{executable.file.name}: {program} from PATH")
    return True


def _input_hash(tool: Tool) -> str:
    pins = [(tool.module / name).read_bytes() for name in ("go.mod", "go.sum")]
    sources = [stamps.source_digest(directory) for directory in tool.sources]
    versions = [executable.version for executable in tool.executables]
    return stamps.digest([*recipe(tool, tool.executables), *versions, *pins, *sources])
