"""Run the `talosctl` command, with timeouts, private credential files and Ctrl-C handling."""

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
from typing import Self

from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.facts.talosctl_versions import TALOSCTL_PAGE, talosctl_problem
from oxide_components.common.process.failed_requests import failed_request
from oxide_components.common.process.grpc_forks import has_fork_handlers
from oxide_components.common.process.private_files import descriptors, private_file
from oxide_components.common.process.progress import is_interrupted
from oxide_components.common.process.watchdog import when_engine_is_gone
from oxide_components.errors import OxideError
from oxide_components.messages.redaction import without_values

_running: set[subprocess.Popen[str]] = set()
_MISSING = (
    f"talosctl is not on PATH; install the version of your talosVersion ({TALOSCTL_PAGE}) and run "
    "`pulumi up` again"
)
_VERSION = re.compile(r"v\d+\.\d+\.\d+[\w.-]*")

INTERRUPT_GRACE = 10.0
"""
Seconds that a running talosctl call may continue after Ctrl-C. Most calls finish in that time, so
they leave no operation half done.
"""

_STEP = 0.5
"""Seconds between checks for Ctrl-C while waiting for talosctl."""


def write_private(path: Path, text: str) -> None:
    """Create a file with mode 0600. Fail if it already exists."""
    with open(path, "x", opener=functools.partial(os.open, mode=0o600)) as file:
        file.write(text)


class TalosError(OxideError):
    """
    A talosctl call failed.

    The error message includes the last line that talosctl printed. The `output` attribute holds
    everything that it printed.
    """

    def __init__(self, message: str, output: str = "") -> None:
        super().__init__(message)
        self.output = output


class NoAnswerError(TalosError):
    """A talosctl call timed out."""


class Talosctl:
    """Runs talosctl with one talosconfig. Use it as a context manager.

    Raises OxideError if talosctl is not on PATH.
    """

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
        """
        Return a context manager that yields the path of a temporary file with `text`, for passing
        to talosctl. Only the current user can read the file.
        """
        return private_file(text.encode())

    def client_version(self) -> str:
        """Return the version of the talosctl binary, such as v1.13.0."""
        command = [self._executable, "version", "--client", "--short"]
        code, output, _ = _run("talosctl version", command, 30)
        match = _VERSION.search(output)
        if code != 0 or match is None:
            raise TalosError("talosctl does not report its version")
        return match[0]

    def generate(self, *args: str) -> str:
        """
        Run `talosctl gen` and return its output.

        On failure, the TalosError's message omits values from input files, but its `output`
        attribute may contain them.
        """
        return self.offline("gen", *args)

    def offline(self, *args: str) -> str:
        """Run a talosctl command that contacts no node, and return its output.

        On failure, the TalosError's message omits values from input files, but its `output` may
        contain them.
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
        """Run a talosctl command on a node, and return its output.

        `node` is the target's private IP, and `endpoint` the address of a control plane. `progress`
        is called with each output line. A failure or timeout raises TalosError. Ctrl-C raises
        OxideError, and the node may still complete the operation.
        """
        target = [f"--nodes={node}", f"--endpoints={endpoint}"]
        command = [self._executable, f"--talosconfig={self._config_path}", *target, *args]
        what = f"talosctl {args[0]} on {node}"
        code, output, errors = _run(what, command, timeout, progress)
        if code != 0:
            # Remove the node's address, which talosctl 1.14 adds and the message already has.
            address = re.compile(rf"(error [a-z ]*(from|on|to) node )?{re.escape(node)}: ")
            output = address.sub("", output)
            errors = address.sub("", errors)
            printed = errors.strip() or output.strip() or f"exit code {code}"
            reason = printed.splitlines()[-1].strip().removeprefix("error: ")
            raise TalosError(failed_request(f"{what}: {reason}"), output + errors)
        return output


def ask(talosctl: Talosctl, node: Endpoint, *args: str, timeout: float = 20) -> str:
    """Run a talosctl command on a control plane, using that control plane as the endpoint."""
    return talosctl.run(*args, node=node.private_address, endpoint=node.address, timeout=timeout)


@when_engine_is_gone
def end_running() -> None:
    """Kill all talosctl processes that this process has started."""
    for process in tuple(_running):
        process.kill()


@functools.cache
def client_problem(talos_version: str) -> str | None:
    """Cache `current_client_problem`. Not for programs, whose process can outlive a run."""
    return current_client_problem(talos_version)


def current_client_problem(talos_version: str) -> str | None:
    """
    Return an error message if talosctl is not installed, or if its version is incompatible with
    `talos_version`. Otherwise return None.
    """
    if shutil.which("talosctl") is None:
        return _MISSING
    return talosctl_problem(Talosctl("").client_version(), talos_version)


def _run(
    what: str,
    command: Sequence[str],
    timeout: float,
    progress: Callable[[str], None] | None = None,
) -> tuple[int, str, str]:
    """Run a process, and return its exit code, stdout and stderr.

    Raises NoAnswerError on timeout, and OxideError if the user interrupted the run.
    """
    inherited = descriptors(command)
    # A program's process has gRPC's fork handlers. Without `close_fds`, Python avoids `fork()`.
    avoids_fork = has_fork_handlers() and not inherited
    with subprocess.Popen(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        pass_fds=inherited,
        close_fds=not avoids_fork,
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
            reason = failed_request(f"{what}: no answer within {timeout:.0f} s")
            raise NoAnswerError(reason) from None
        finally:
            _running.discard(process)
        return process.returncode, output, errors


def _awaited[T](wait: Callable[[float], T], timeout: float) -> T:
    """Call `wait(seconds)` in short steps until it returns, and return its result.

    Raises TimeoutExpired after `timeout`, or soon after Ctrl-C.
    """
    begin = time.monotonic()
    while True:
        try:
            return wait(max(0.0, min(_STEP, begin + timeout - time.monotonic())))
        except subprocess.TimeoutExpired:
            passed = time.monotonic() - begin
            # A call that starts after Ctrl-C, for example to return a node to service, also gets
            # the full grace period.
            given_up = is_interrupted(INTERRUPT_GRACE) and passed >= INTERRUPT_GRACE
            if given_up or passed >= timeout:
                raise


def _followed(
    process: subprocess.Popen[str], timeout: float, progress: Callable[[str], None]
) -> tuple[str, str]:
    """Wait for a process, passing each line to `progress`. Return its stdout and stderr."""
    printed: dict[str, list[str]] = {"stdout": [], "stderr": []}

    def follow(name: str) -> None:
        for line in getattr(process, name):
            printed[name].append(line)
            if line.strip():
                progress(line.strip())

    threads = [threading.Thread(target=follow, args=(name,), daemon=True) for name in printed]
    for thread in threads:
        thread.start()
    _awaited(process.wait, timeout)
    for thread in threads:
        thread.join(timeout=5)
    return "".join(printed["stdout"]), "".join(printed["stderr"])
