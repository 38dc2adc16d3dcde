"""
Terminates the provider plugins, language hosts and programs that are still running after their
Pulumi engine was killed. They could interfere with the next run.

This module does not use psutil. If psutil were installed, OpenTelemetry would import it in every
Pulumi process.
"""

import contextlib
import os
import re
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

from .progress import comes_true
from .watchdog import is_gone

GRACE = 5.0
"""The seconds to wait for a plugin to exit after each signal."""

_PROC = Path("/proc")

_ONE_LINE = str.maketrans("\0\n", "  ")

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
        Plugin(int(found["pid"]), found["name"], (found["host"].strip("[]"), int(found["port"])))
        for line in processes.splitlines()
        if (found := _PLUGIN.match(line) or _PROGRAM.match(line))
    ]


def end_orphans() -> list[str]:
    """Terminate the plugins whose engine has exited, and return their names and PIDs."""
    orphans = [
        plugin
        for plugin in plugins(processes())
        if _shares_network(plugin.pid) and is_gone(plugin.engine)
    ]
    for number in (signal.SIGTERM, signal.SIGKILL):
        for plugin in orphans:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                _signal(plugin.pid, number)
        comes_true(lambda: not any(_runs(plugin.pid) for plugin in orphans), GRACE, interval=0.1)
    return [f"{plugin.name} (pid {plugin.pid})" for plugin in orphans]


def processes() -> str:
    """Return one line per running process, with its PID and full command line."""
    if _PROC.is_dir():
        return "\n".join(
            f"{entry.name} {_command(entry)}" for entry in _PROC.iterdir() if entry.name.isdecimal()
        )
    try:
        # Without -ww, ps truncates the lines and cuts off the engine's address.
        return subprocess.run(
            ["ps", "-axww", "-o", "pid=,command="], check=True, capture_output=True, text=True
        ).stdout
    except (OSError, subprocess.CalledProcessError):
        # Without a process list, no plugins are found. That is acceptable, because orphaned plugins
        # exit by themselves within minutes.
        return ""


def _signal(pid: int, number: int) -> None:
    """
    Signal a process, or the group that it leads.

    Pulumi gives each plugin a process group, which also has its children, such as talosctl.
    """
    if os.getpgid(pid) == pid:
        os.killpg(pid, number)
    else:
        os.kill(pid, number)


def _command(entry: Path) -> str:
    try:
        return (entry / "cmdline").read_text(errors="replace").translate(_ONE_LINE)
    except OSError:
        return ""


def _shares_network(pid: int) -> bool:
    """
    Return whether a process is in the same network namespace as this one. Only then can the
    loopback address of its engine be checked from here.
    """
    try:
        return os.readlink(f"/proc/{pid}/ns/net") == os.readlink("/proc/self/ns/net")
    except OSError:
        # Without /proc, the system has no network namespaces, so the answer is yes. With /proc, the
        # process belongs to another user, so leave it alone.
        return not _PROC.is_dir()


def _runs(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except OSError:
        return False
    return True
