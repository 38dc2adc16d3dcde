"""Runs talosctl: the Talos client that Oxide's life cycle drives."""

import contextlib
import functools
import os
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Self, TypeVar

from oxide_components.engine.private_files import descriptors, private_file
from oxide_components.engine.progress import is_interrupted
from oxide_components.engine.watchdog import when_engine_is_gone
from oxide_components.errors import OxideError, without_values
from oxide_components.facts.nodes import Endpoint
from oxide_components.settings.checks.upgrade_steps import TALOSCTL_PAGE, talosctl_problem

_running: set[subprocess.Popen[str]] = set()
_MISSING = f"talosctl is not on PATH; install the version of your talosVersion ({TALOSCTL_PAGE}) and run `pulumi up` again"
_VERSION = re.compile(r"v\d+\.\d+\.\d+[\w.-]*")

INTERRUPTED_PATIENCE = 10.0
"""Seconds that a call may still take once the user has pressed Ctrl-C: most end by themselves, and then nothing is left half-way."""

_STEP = 0.5
"""Seconds after which a wait for talosctl listens for Ctrl-C."""

_T = TypeVar("_T")


def write_private(path: Path, text: str) -> None:
    """Write a new file that only its owner can read. It fails where there is one."""
    with open(path, "x", opener=functools.partial(os.open, mode=0o600)) as file:
        file.write(text)


class TalosError(OxideError):
    """A talosctl call failed. The text is talosctl's own last line; `output` is all it said."""

    def __init__(self, message: str, output: str = "") -> None:
        super().__init__(message)
        self.output = output


class NoAnswerError(TalosError):
    """A talosctl call did not end in time."""


class Talosctl:
    """One set of Talos credentials, ready to use inside a `with` block. OxideError if no talosctl is on PATH."""

    def __init__(self, talosconfig: str) -> None:
        executable = shutil.which("talosctl")
        if executable is None:
            raise OxideError(_MISSING)
        self._executable = executable
        self._talosconfig = talosconfig

    def __enter__(self) -> Self:
        self._files = contextlib.ExitStack()
        self._config_path = self._files.enter_context(self.file(self._talosconfig))
        return self

    def __exit__(self, *_: object) -> None:
        self._files.close()

    def file(self, text: str) -> contextlib.AbstractContextManager[Path]:
        """A path at which talosctl can read this text while the block runs: see `private_file`."""
        return private_file(text.encode())

    def client_version(self) -> str:
        """Version of talosctl itself, such as v1.13.0. TalosError if it does not tell."""
        command = [self._executable, "version", "--client", "--short"]
        code, output, _ = _run("talosctl version", command, 30)
        found = _VERSION.search(output)
        if code != 0 or found is None:
            raise TalosError("talosctl does not tell its version")
        return found[0]

    def generate(self, *args: str) -> str:
        """What `talosctl gen` prints: see `offline`."""
        return self.offline("gen", *args)

    def offline(self, *args: str) -> str:
        """
        The output of a command that contacts no node.

        The text of its TalosError has no value of an input file, but the error's `output` may.
        """
        what = " ".join(["talosctl", *(arg for arg in args[:2] if not arg.startswith("-"))])
        code, output, errors = _run(what, [self._executable, *args], 30)
        if code != 0:
            raise TalosError(f"{what}: {without_values(errors)}", errors)
        return output

    def run(
        self,
        *args: str,
        node: str,
        endpoint: str,
        timeout: float = 30,
        progress: Callable[[str], None] | None = None,
    ) -> str:
        """
        What one command prints, for the node at a private address, through the control plane at the public address `endpoint`.

        `progress` gets every line as it is printed. A call that fails or does not end in time is a TalosError. One that the user has
        interrupted is an OxideError, and the node may continue with what it was asked for.
        """
        target = [f"--nodes={node}", f"--endpoints={endpoint}"]
        command = [self._executable, f"--talosconfig={self._config_path}", *target, *args]
        what = f"talosctl {args[0]} on {node}"
        code, output, errors = _run(what, command, timeout, progress)
        if code != 0:
            # The message names the node already, and so does talosctl from 1.14 on.
            address = re.compile(rf"(error [a-z ]*(from|on|to) node )?{re.escape(node)}: ")
            output, errors = address.sub("", output), address.sub("", errors)
            said = errors.strip() or output.strip() or f"exit code {code}"
            reason = said.splitlines()[-1].strip().removeprefix("error: ")
            raise TalosError(f"{what}: {reason}", output + errors)
        return output


def ask(talosctl: Talosctl, node: Endpoint, *args: str, timeout: float = 20) -> str:
    """Run one command against a control plane, through itself: see `Talosctl.run`."""
    return talosctl.run(
        *args, node=node.private_address, endpoint=node.public_address, timeout=timeout
    )


@when_engine_is_gone
def end_running() -> None:
    """End every talosctl that this process started."""
    for process in tuple(_running):
        process.kill()


@functools.cache
def client_problem(talos_version: str) -> str | None:
    """Why the talosctl on PATH cannot look after nodes of this version, with the fix; None if it can."""
    if shutil.which("talosctl") is None:
        return _MISSING
    return talosctl_problem(Talosctl("").client_version(), talos_version)


def _run(
    what: str,
    command: Sequence[str],
    timeout: float,
    progress: Callable[[str], None] | None = None,
) -> tuple[int, str, str]:
    """Exit code and both outputs. What does not end in time is a TalosError, and an OxideError where the user has interrupted the run."""
    with subprocess.Popen(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        pass_fds=descriptors(command),
        text=True,
        errors="replace",
    ) as process:
        _running.add(process)
        try:
            output, errors = (
                _awaited(lambda seconds: process.communicate(timeout=seconds), timeout)
                if progress is None
                else _followed(process, timeout, progress)
            )
        except subprocess.TimeoutExpired:
            process.kill()
            if is_interrupted():
                raise OxideError(f"{what}: interrupted") from None
            raise NoAnswerError(f"{what}: no answer within {timeout:.0f} s") from None
        finally:
            _running.discard(process)
        return process.returncode, output, errors


def _awaited(wait: Callable[[float], _T], timeout: float) -> _T:
    """What a wait returns that takes its seconds. `TimeoutExpired` when time is up, which Ctrl-C brings closer."""
    begin = time.monotonic()
    while True:
        try:
            return wait(max(0.0, min(_STEP, begin + timeout - time.monotonic())))
        except subprocess.TimeoutExpired:
            passed = time.monotonic() - begin
            # What a run does after Ctrl-C, to put a node back, gets its time, too.
            given_up = is_interrupted(INTERRUPTED_PATIENCE) and passed >= INTERRUPTED_PATIENCE
            if given_up or passed >= timeout:
                raise


def _followed(
    process: subprocess.Popen[str], timeout: float, progress: Callable[[str], None]
) -> tuple[str, str]:
    """Both outputs of a process whose lines are shown as they come."""
    said: dict[str, list[str]] = {"stdout": [], "stderr": []}

    def follow(name: str) -> None:
        for line in getattr(process, name):
            said[name].append(line)
            if line.strip():
                progress(line.strip())

    threads = [threading.Thread(target=follow, args=(name,), daemon=True) for name in said]
    for thread in threads:
        thread.start()
    _awaited(process.wait, timeout)
    for thread in threads:
        thread.join(timeout=5)
    return "".join(said["stdout"]), "".join(said["stderr"])
