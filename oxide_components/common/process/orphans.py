"""
Terminates the provider plugins, language hosts and programs that are still running after their
Pulumi engine was killed. They could interfere with the next run.
"""

import contextlib
import os
import re
import signal
from dataclasses import dataclass
from pathlib import Path

from oxide_components.common.formats.project_file import find_project_file

from .process_table import processes, shares_network, working_directory
from .progress import comes_true
from .watchdog import is_gone

GRACE = 5.0
"""The seconds to wait for a plugin to exit after each signal."""

_ENGINE = r"(?P<host>127\.0\.0\.1|\[::1\]):(?P<port>\d+)"

_PLUGIN = re.compile(
    r"\s*(?P<pid>\d+)\s+(?:.*?[/ ])??"
    r"(?P<name>pulumi-(?:resource|language)-[\w.-]+|oxide_components\.plugin)"
    rf"\s+(?:-.*\s)?{_ENGINE}\s*$"
)

_PROGRAM = re.compile(
    rf"\s*(?P<pid>\d+)\s+.*?/(?P<name>pulumi-language-python-exec)\s.*?--engine[ =]{_ENGINE}"
)


@dataclass(frozen=True)
class Plugin:
    """A running plugin or program, with the host and port of its Pulumi engine."""

    pid: int
    name: str
    engine: tuple[str, int]


def plugins(processes: str) -> list[Plugin]:
    """Find the plugins and programs in the output of `processes`."""
    return [
        Plugin(int(match["pid"]), match["name"], (match["host"].strip("[]"), int(match["port"])))
        for line in processes.splitlines()
        if (match := _PLUGIN.match(line) or _PROGRAM.match(line))
    ]


def end_orphans() -> list[str]:
    """Terminate this project's plugins whose engine has exited, and return their names and PIDs."""
    orphans = [
        plugin
        for plugin in plugins(processes())
        if _is_of_this_project(plugin.pid) and shares_network(plugin.pid) and is_gone(plugin.engine)
    ]
    for number in (signal.SIGTERM, signal.SIGKILL):
        for plugin in orphans:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                _signal(plugin.pid, number)
        comes_true(lambda: not any(_runs(plugin.pid) for plugin in orphans), GRACE, interval=0.1)
    return [f"{plugin.name} (pid {plugin.pid})" for plugin in orphans]


def _is_of_this_project(pid: int) -> bool:
    """Judge by the working directory: Pulumi starts each plugin in its project."""
    directory = working_directory(pid)
    project = find_project_file(Path.cwd())
    return bool(directory and project and find_project_file(directory) == project)


def _signal(pid: int, number: int) -> None:
    """
    Signal a process, or the group that it leads.

    Pulumi gives each plugin a process group, which also has its children, such as talosctl.
    """
    if os.getpgid(pid) == pid:
        os.killpg(pid, number)
    else:
        os.kill(pid, number)


def _runs(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except OSError:
        return False
    return True
