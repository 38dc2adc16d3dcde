"""Interrupts `pulumi up` with a signal at a chosen step."""

import json
import os
import re
import signal
import time
from collections.abc import Callable
from pathlib import Path

from tests.lab.helpers.stacks import TRACEBACK, Stack

UP = ["pulumi", "--non-interactive", "--color=never", "up", "--yes", "--skip-preview"]

_CERTAIN = frozenset({"create", "delete"})
"""
Operations that always run if the preview shows them. A previewed update may turn out to be a no-op.
"""
_ROSTER = "oxide:index:Roster"
_HAS_LEFT_STEP = re.compile(r"(wiping the disk of|removed) \S+$")
"""
The roster's messages for each removed node. They count as steps, because the engine sees only one
update.
"""


class Events:
    """Follows the engine's events in a growing file."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._read = 0
        self._rest = b""
        self.progress = 0
        """Number of step starts and step ends so far."""
        self.begun: set[str] = set()
        """Types of the resources whose steps have begun."""
        self.diagnostics: list[str] = []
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
        self.diagnostics += [
            event["diagnosticEvent"]["message"].strip()
            for event in events
            if event.get("diagnosticEvent", {}).get("severity") in ("warning", "error")
        ]
        return self.progress

    def reached(self, moment: int | str) -> bool:
        """
        Read new events, and return whether the run has reached this step count or resource type.
        """
        self.follow()
        return moment in self.begun if isinstance(moment, str) else self.progress >= moment


def _is_progress(event: dict[str, dict[str, object]]) -> bool:
    for kind in ("resourcePreEvent", "resOutputsEvent"):
        if kind in event:
            metadata = event[kind]["metadata"]
            assert isinstance(metadata, dict)
            return counts_as_progress(str(metadata["op"]), str(metadata["type"]))
    message = str(event.get("diagnosticEvent", {}).get("message", ""))
    return _HAS_LEFT_STEP.search(message.strip()) is not None


def counts_as_progress(operation: str, kind: str) -> bool:
    """Whether a step of a preview counts as progress of the run."""
    return operation in _CERTAIN or (operation == "update" and kind == _ROSTER)


def interrupt(
    stack: Stack, end: Callable[[int], None], moment: int | str, delay: float = 0, last: int = 1000
) -> int:
    """
    Run `up`, interrupt it, and return its exit code.

    Args:
        end: Called with the process ID to interrupt the run.
        moment: Number of steps to wait for, or the resource type whose step must start.
        delay: Seconds to wait after that.
        last: The step count that cuts the delay short.
    """
    file = stack.project / "events.json"
    with file.open("w") as output:
        process = stack.start("up", "--yes", "--skip-preview", "--json", output=output)
        events = Events(file)
        deadline = time.monotonic() + 300
        while not events.reached(moment):
            assert process.poll() is None, f"ended before step {moment}: {events.diagnostics}"
            assert time.monotonic() < deadline, f"step {events.progress} after 300 s"
            time.sleep(0.02)
        delayed = time.monotonic() + delay
        while time.monotonic() < delayed and events.follow() < last:
            time.sleep(0.02)
        end(process.pid)
        code = process.wait(timeout=300)
    stack.log += (event_log := file.read_text())
    assert TRACEBACK not in event_log
    return code


def kill_when(stack: Stack, command: list[str], condition: Callable[[Stack], bool]) -> str:
    """Run a command, kill it and its children once `condition` holds, and return its output."""
    process = stack.spawn(command)
    deadline = time.monotonic() + 300
    while not condition(stack):
        assert process.poll() is None, process.communicate()[0]
        assert time.monotonic() < deadline
        # Poll often enough to see the object before the engine does, but stay within Hetzner's rate
        # limit.
        time.sleep(0.05)
    os.killpg(process.pid, signal.SIGKILL)
    output, _ = process.communicate()
    stack.log += output
    return output
