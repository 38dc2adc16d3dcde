"""Runs of `pulumi up` that end before they are done: at a chosen step, by a signal."""

import json
import os
import re
import signal
import time
from collections.abc import Callable
from pathlib import Path

from .stacks import TRACEBACK, Stack

UP = ["pulumi", "--non-interactive", "--color=never", "up", "--yes", "--skip-preview"]

_CERTAIN = frozenset({"create", "delete"})
"""Steps that a preview announces and the run makes. Of the updates in a preview some turn out to be none."""
_ROSTER = "oxide:index:Roster"
_HAS_LEFT_STEP = re.compile(r"(wiping the disk of|removed) \S+$")
"""What the roster says of each removed: its update is one step for the engine and many for the cluster."""


class Events:
    """What an engine tells of its run, from a file that grows."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._read = 0
        self._rest = b""
        self.progress = 0
        """Begun and finished steps so far."""
        self.begun: set[str] = set()
        """Types of the resources whose steps have begun."""
        self.said: list[str] = []
        """Warnings and errors so far."""

    def follow(self) -> int:
        """Read what is new and return the progress."""
        with self._file.open("rb") as stream:
            stream.seek(self._read)
            new = stream.read()
        self._read += len(new)
        *lines, self._rest = (self._rest + new).split(b"\n")
        events = [json.loads(line) for line in lines if line.startswith(b"{")]
        self.progress += sum(map(_is_progress, events))
        self.begun |= {
            event["resourcePreEvent"]["metadata"]["type"]
            for event in events
            if "resourcePreEvent" in event
        }
        self.said += [
            event["diagnosticEvent"]["message"].strip()
            for event in events
            if event.get("diagnosticEvent", {}).get("severity") in ("warning", "error")
        ]
        return self.progress

    def reached(self, moment: int | str) -> bool:
        """Read what is new; whether the run has made so many steps or begun one of this type."""
        self.follow()
        return moment in self.begun if isinstance(moment, str) else self.progress >= moment


def _is_progress(event: dict[str, dict[str, object]]) -> bool:
    for kind in ("resourcePreEvent", "resOutputsEvent"):
        if kind in event:
            metadata = event[kind]["metadata"]
            assert isinstance(metadata, dict)
            return counts(str(metadata["op"]), str(metadata["type"]))
    message = str(event.get("diagnosticEvent", {}).get("message", ""))
    return _HAS_LEFT_STEP.search(message.strip()) is not None


def counts(operation: str, kind: str) -> bool:
    """Whether a step of a preview counts as progress of the run."""
    return operation in _CERTAIN or (operation == "update" and kind == _ROSTER)


def interrupt(
    stack: Stack, end: Callable[[int], None], moment: int | str, delay: float = 0, last: int = 1000
) -> int:
    """
    Run `up` and end it; its exit code.

    Args:
        end: Called with the process id when it is time.
        moment: Number of steps to wait for, or type of a resource whose step has to begin.
        delay: Seconds to wait after that.
        last: Steps at which the delay is over in any case.
    """
    file = stack.project / "events.json"
    with file.open("w") as output:
        process = stack.start("up", "--yes", "--skip-preview", "--json", output=output)
        events = Events(file)
        deadline = time.monotonic() + 300
        while not events.reached(moment):
            assert process.poll() is None, f"ended before step {moment}: {events.said}"
            assert time.monotonic() < deadline, f"step {events.progress} after 300 s"
            time.sleep(0.02)
        delayed = time.monotonic() + delay
        while time.monotonic() < delayed and events.follow() < last:
            time.sleep(0.02)
        end(process.pid)
        code = process.wait(timeout=300)
    stack.log += (said := file.read_text())
    assert TRACEBACK not in said
    return code


def killed(stack: Stack, command: list[str], made: Callable[[Stack], bool]) -> str:
    """Run a command, kill it with all that it has started once it has made something, and return what it has said."""
    process = stack.spawn(command)
    deadline = time.monotonic() + 300
    while not made(stack):
        assert process.poll() is None, process.communicate()[0]
        assert time.monotonic() < deadline
        # Fast enough to see the part before the engine knows of it, and slow enough for Hetzner's request budget.
        time.sleep(0.05)
    os.killpg(process.pid, signal.SIGKILL)
    said, _ = process.communicate()
    stack.log += said
    return said
