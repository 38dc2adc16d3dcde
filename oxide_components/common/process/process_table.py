"""
Reads facts about other processes from /proc, or else with `ps` and `lsof`, as on macOS.

This module does not use psutil. If psutil were installed, OpenTelemetry would import it in every
Pulumi process.
"""

import os
import re
import subprocess
from pathlib import Path
from typing import Final

_PROC: Final = Path("/proc")


def processes() -> str:
    """Return one line per running process, with its PID and full command line."""
    if not _has_proc():
        # Without -ww, ps truncates the lines.
        return _output("ps", "-axww", "-o", "pid=,command=")
    pids = (int(entry.name) for entry in _PROC.iterdir() if entry.name.isdecimal())
    lines = (" ".join([str(pid), *arguments_of(pid)]) for pid in pids)
    return "\n".join(line.replace("\n", " ") for line in lines)


def arguments_of(pid: int) -> list[str]:
    """Return a process's command line, or an empty list if it cannot be read."""
    if not _has_proc():
        line = _output("ps", "-ww", "-o", "command=", "-p", str(pid))
        # ps does not quote arguments. Keep the spaces at least in the path of Pulumi.
        return re.findall(r"^/.*?(?<=/)pulumi(?:-language-python)?(?= )|\S+", line)
    try:
        return (_PROC / f"{pid}/cmdline").read_text(errors="replace").split("\0")
    except OSError:
        return []


def parent_of(pid: int) -> int | None:
    if not _has_proc():
        parent = _output("ps", "-o", "ppid=", "-p", str(pid)).strip()
        return int(parent) if parent else None
    try:
        status = (_PROC / f"{pid}/status").read_text(errors="replace")
    except OSError:
        return None
    return int(status.partition("\nPPid:")[2].split()[0])


def working_directory(pid: int) -> Path | None:
    if not _has_proc():
        fields = _output("lsof", "-a", "-p", str(pid), "-d", "cwd", "-Fn").splitlines()
        return next((Path(field[1:]) for field in fields if field.startswith("n/")), None)
    try:
        return (_PROC / f"{pid}/cwd").readlink()
    except OSError:
        return None


def shares_network(pid: int) -> bool:
    """Return whether a process certainly has the same loopback interface as this one."""
    try:
        return os.readlink(_PROC / f"{pid}/ns/net") == os.readlink(_PROC / "self/ns/net")
    except OSError:
        # A system without /proc has no network namespaces.
        return not _has_proc()


def _has_proc() -> bool:
    return (_PROC / "self").exists()


def _output(*command: str) -> str:
    try:
        return subprocess.check_output(
            command, stderr=subprocess.DEVNULL, errors="replace", timeout=30
        )
    except (OSError, subprocess.SubprocessError):
        return ""
