"""Records each step in the report, and the evidence of each failure."""

import json
import platform
import re
import time
import traceback
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Any

from lab.instance import write_private
from lab.paths import ROOT
from lab.tools.progress import duration
from oxide_components.clients.hetzner.api import SERVER
from oxide_components.clients.hetzner.client import ERRORS
from oxide_components.cluster.state.state import State
from oxide_components.errors import OxideError

from .privacy import Privacy
from .report import Failure, Report
from .stopping import StoppedError
from .terminal import say
from .workspace import Workspace

_EXCERPT_LENGTH = 8000
"""A GitHub issue has room for 65,536 characters."""

_LOG_LINES = 6
_LINE_LENGTH = 250


@dataclass
class Recorder:
    workspace: Workspace
    report: Report
    privacy: Privacy
    file: Path

    @contextmanager
    def step(self, title: str, *, ends_run: bool = True, diagnose: bool = True) -> Iterator[None]:
        """A failure always fails the run. With `ends_run`, it also raises."""
        say(title, end=" ... ")
        start = time.monotonic()
        try:
            yield
        except Exception as error:
            elapsed = duration(time.monotonic() - start)
            self.report.steps.append((title, elapsed, "failed"))
            text = self.record_failure(title, error, diagnose=diagnose)
            is_stopped = isinstance(error, StoppedError)
            say(f"{elapsed}, failed: {text.splitlines()[0] if is_stopped else text}")
            if ends_run or is_stopped:
                raise
        else:
            elapsed = duration(time.monotonic() - start)
            self.report.steps.append((title, elapsed, "done"))
            say(elapsed)
        finally:
            with suppress(OSError):
                self.file.write_text(self.text("the run has not finished"))

    def note(self, text: str) -> None:
        self.report.notes.append(text)
        say(f"\n  {text}")

    def record_failure(self, title: str, error: Exception, *, diagnose: bool = True) -> str:
        """Add an error and the output of `oxide diagnose` to the report, and return the error."""
        state = self._read_state()
        is_expected = isinstance(error, (OxideError, *ERRORS))
        text = str(error) if is_expected else "".join(traceback.format_exception(error))
        diagnosis = self._output("bin/oxide", "diagnose") if diagnose else ""
        diagnosis = diagnosis.partition("Before you use this cluster in production")[0]
        # The report has room for the nodes only once.
        has_nodes = any(earlier.nodes for earlier in self.report.failures)
        nodes = "\n".join(self._node_details(state)) if diagnose and not has_nodes else ""
        failure = Failure(title, self._excerpt(text), self._excerpt(diagnosis), nodes)
        self.report.failures.append(failure)
        return failure.error

    def record_warnings(self, output: str) -> None:
        warnings = re.findall(r"(?m)^ +warning: (.*)", output.rpartition("Diagnostics:")[2])
        if warnings:
            self._read_state()
        self.report.update_warnings = list(dict.fromkeys([*self.report.update_warnings, *warnings]))

    def record_versions(self) -> None:
        versions = self.report.versions
        versions["Computer"] = f"{platform.system()} {platform.machine()}"
        versions["Python"] = platform.python_version()
        commands = {
            "Commit": ("git", "-C", str(ROOT), "describe", "--always", "--dirty"),
            "pulumi": ("pulumi", "version"),
            "talosctl": ("talosctl", "version", "--client", "--short"),
            "kubectl": ("kubectl", "version", "--client"),
        }
        for name, command in commands.items():
            versions[name] = " ".join(self._output(*command).split())
        for name in ("pulumi", "pulumi-hcloud", "pulumiverse-talos", "pulumi-kubernetes", "hcloud"):
            versions[f"{name} (Python)"] = metadata.version(name)

    def text(self, verdict: str) -> str:
        return self.privacy.public(self.report.text(verdict)) + "\n"

    def _read_state(self) -> dict[str, Any]:
        """Return the stack's state, and hide its secrets from now on."""
        with suppress(ValueError):
            state = json.loads(self._output("pulumi", "stack", "export", "--show-secrets"))
            self.privacy.hide_secrets_of(state)
            return dict(state)
        return {}

    def _node_details(self, state: Mapping[str, Any]) -> Iterator[str]:
        """Use the resources, because a failed first update leaves no stack outputs."""
        recorded = State.of_export(state)
        talosconfigs = [resource.inputs.get("talosconfig") for resource in recorded.resources]
        talosconfig = next((text for text in talosconfigs if "contexts:" in str(text)), None)
        if talosconfig is None:
            return
        write_private(self.workspace.directory / "talosconfig", talosconfig)
        for server in recorded.of(SERVER):
            for network in server.outputs.get("networks") or ():
                for command in ("service", "dmesg", "logs kubelet"):
                    talosctl = ("talosctl", "--nodes", network["ip"], *command.split())
                    lines = self.privacy.public(self._output(*talosctl, seconds=30)).splitlines()
                    yield f"{server.inputs['name']}: talosctl {command}"
                    shown = lines if command == "service" else lines[-_LOG_LINES:]
                    yield from (f"  {line[:_LINE_LENGTH]}" for line in shown)

    def _output(self, *command: str, seconds: float = 300) -> str:
        """Return a command's output, also if it fails or the run was interrupted."""
        try:
            return self.workspace.for_cleanup(seconds).run(*command)
        except (OxideError, OSError) as error:
            return str(error)

    def _excerpt(self, output: str) -> str:
        # Pulumi repeats the errors of resources after its progress lines.
        output = re.sub(
            r"(?ms)^(?:Updating|Destroying) \(.*?^(?=Diagnostics:.* error:)", "", output
        )
        lines = [line.rstrip() for line in output.splitlines() if not line.startswith("@ ")]
        # Mask first, because a cut secret or address may not be recognized.
        text = self.privacy.public("\n".join(filter(None, lines)))
        if len(text) <= _EXCERPT_LENGTH:
            return text
        half = _EXCERPT_LENGTH // 2
        errors = re.findall(r"error: .*", text[half:-half])
        return "\n[...]\n".join([text[:half], *errors[:5], text[-half:]])
