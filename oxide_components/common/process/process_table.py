"""Reads facts about other processes, which may exit at any time or belong to another user."""

import os
from pathlib import Path
from typing import Final

import psutil

_UNREADABLE: Final = (psutil.Error, OSError)


def processes() -> str:
    """Return one line per running process, with its PID and full command line."""
    try:
        pids = psutil.pids()
    except _UNREADABLE:
        return ""
    lines = (" ".join([str(pid), *arguments_of(pid)]) for pid in pids)
    return "\n".join(line.replace("\n", " ") for line in lines)


def arguments_of(pid: int) -> list[str]:
    """Return a process's command line, or an empty list if it cannot be read."""
    try:
        return psutil.Process(pid).cmdline()
    except _UNREADABLE:
        return []


def parent_of(pid: int) -> int | None:
    try:
        return psutil.Process(pid).ppid()
    except _UNREADABLE:
        return None


def working_directory(pid: int) -> Path | None:
    try:
        directory = psutil.Process(pid).cwd()
    except _UNREADABLE:
        return None
    return Path(directory) if directory else None


def shares_network(pid: int) -> bool:
    """Return whether a process certainly has the same loopback interface as this one."""
    if not psutil.LINUX:
        # Other systems have no network namespaces.
        return True
    try:
        return os.readlink(f"/proc/{pid}/ns/net") == os.readlink("/proc/self/ns/net")
    except OSError:
        return False
