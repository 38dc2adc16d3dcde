"""Stops the processes that a killed Pulumi engine left running."""

import contextlib
import os
import signal
import time
from collections.abc import Mapping
from pathlib import Path

from lab import procfs

_GRACE = 3.0
"""Seconds between SIGINT and SIGKILL."""


def find(home: Path) -> list[procfs.Process]:
    """
    Returns the helper processes of `home` whose engine has exited.

    Helpers are provider plugins, language hosts, programs, and talosctl processes that a plugin
    started. Commands that a user runs in a shell with the lab's environment are excluded.

    Args:
        home: PULUMI_HOME of the instance.
    """
    processes = {process.pid: process for process in procfs.all_processes()}
    return [
        process
        for process in processes.values()
        if process.environment.get("PULUMI_HOME") == str(home)
        and _is_helper(process, processes)
        and not _has_engine(process, processes)
    ]


def end(home: Path) -> list[str]:
    """Stops the orphans of `home` and returns their names and pids."""
    orphans = find(home)
    names = [f"{_title(process)} (pid {process.pid})" for process in orphans]
    for number in (signal.SIGINT, signal.SIGKILL):
        for process in orphans:
            if _alive(process):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(process.pid, number)
        deadline = time.monotonic() + _GRACE
        while any(map(_alive, orphans)) and time.monotonic() < deadline:
            time.sleep(0.05)
    return names


def _is_helper(process: procfs.Process, processes: Mapping[int, procfs.Process]) -> bool:
    if _is_pulumi_child(process):
        return True
    if _program(process) != "talosctl":
        return False
    # A shell makes each command a process group leader and outlives it. A command that a plugin
    # started is in the plugin's group or is its descendant.
    leader = processes.get(process.group)
    return leader is None or any(map(_is_pulumi_child, (leader, *_ancestors(process, processes))))


def _is_pulumi_child(process: procfs.Process) -> bool:
    name = _program(process)
    if name.startswith(("pulumi-resource-", "pulumi-language-")):
        return True
    command = " ".join(process.command)
    marks = ("oxide_components.plugin", "pulumi.run.plugin", "pulumi-language-python-exec")
    return name.startswith("python") and any(mark in command for mark in marks)


def _program(process: procfs.Process) -> str:
    return Path((process.command or [process.executable])[0]).name


def _title(process: procfs.Process) -> str:
    """Returns a recognizable process name: for Python, the script or module that it runs."""
    name = _program(process)
    if not name.startswith("python"):
        return name
    arguments = [argument for argument in process.command[1:] if not argument.startswith("-")]
    return Path(arguments[0]).name if arguments else name


def _has_engine(process: procfs.Process, processes: Mapping[int, procfs.Process]) -> bool:
    return any(_program(ancestor) == "pulumi" for ancestor in _ancestors(process, processes))


def _ancestors(
    process: procfs.Process, processes: Mapping[int, procfs.Process]
) -> list[procfs.Process]:
    ancestors = []
    current = processes.get(process.parent)
    while current is not None and current.pid > 1:
        ancestors.append(current)
        current = processes.get(current.parent)
    return ancestors


def _alive(process: procfs.Process) -> bool:
    now = procfs.find_process(process.pid)
    return now is not None and now.started == process.started
