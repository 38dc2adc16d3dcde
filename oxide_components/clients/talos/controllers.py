"""
Finds the parts of a machine config that a node has accepted, but cannot put into effect.

Talos decodes some fields, such as the kubelet's `extraConfig`, only in the controller that uses
them. If that fails, the old settings stay until the next boot, and only a log shows the error. The
controller then ignores new configs until it restarts, after a back-off of up to 90 seconds.
"""

import hashlib
import json
import re
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final

from oxide_components.errors import OxideError

from .node_api import TalosNode
from .talosctl import TalosError

LOG: Final = "controller-runtime"

FIX: Final = "correct or revert the config patch"

UNKNOWN_FORMAT: Final = (
    "Talos' controller log has an unknown format, so Oxide cannot tell whether all patches work"
)

# The second word is the level, which Talos 1.13 colours.
_EVENT: Final = re.compile(
    r"(\S+) \S+ (?:controller (?:failed|starting)|restarting controller in (\S+)) (\{.*\})"
)
_LONGEST: Final = 400


class LogFormatError(TalosError):
    """A controller log has lines, but none that Oxide understands."""


@dataclass(frozen=True)
class Section:
    title: str
    controllers: str
    """A regular expression."""
    keys: tuple[str, ...]
    """The prefixes of its machine config keys."""
    errors: str = ""
    """A regular expression, for controllers that can also fail with a correct config."""
    is_needed_at_boot: bool = False
    stops_change: bool = False
    """Whether a newly applied mistake stops the update, although the node could boot with it."""

    def matches(self, controller: str, error: str) -> bool:
        return bool(re.match(self.controllers, controller) and re.search(self.errors, error))


_SECTIONS: Final = (
    Section(
        "the kubelet's config", "k8s.KubeletSpec", ("machine.kubelet",), is_needed_at_boot=True
    ),
    Section(
        "the control plane's config",
        "k8s.(RenderConfigsStaticPod|ControlPlane)",
        ("cluster", "Kube"),
        is_needed_at_boot=True,
    ),
    Section(
        "the kubelet's config",
        "k8s.KubeletService",
        ("machine.kubelet",),
        errors="configuration from unstructured",
        is_needed_at_boot=True,
    ),
    Section(
        "the registry config",
        "files.CRI(Registry)?Config",
        ("machine.registries", "Registry"),
        errors="error parsing endpoint|wildcard host TLS",
        stops_change=True,
    ),
    Section("containerd's config", "files.CRI", ("CRI",), errors="error (merging|unmarshaling)"),
    Section(
        "a manifest",
        "k8s.ExtraManifest",
        ("cluster.inlineManifests", "cluster.extraManifest", "KubeInline", "KubeExternal"),
    ),
    Section("a kernel parameter", "runtime.KernelParamSpec", ("machine.sys", "Sys")),
    Section("a kernel module", "runtime.KernelModuleSpec", ("machine.kernel", "KernelModule")),
)
"""Other controllers also fail on healthy nodes, because they need the network or Kubernetes."""


@dataclass(frozen=True, kw_only=True)
class Failure:
    """A controller whose last attempt has failed."""

    section: Section
    error: str = field(repr=False)
    """Talos' message, which may quote secrets."""
    time: str
    is_repeated: bool = False

    @property
    def tag(self) -> str:
        """Tells a node's few failures apart, and is too short to reveal a quoted value."""
        return hashlib.sha256(self.error.encode()).hexdigest()[:4]

    @property
    def identity(self) -> str:
        """Recognizes the failure in a later attempt. The error of a download can vary."""
        return self.error if self.section.is_needed_at_boot else self.section.title

    def concerns(self, keys: Iterable[str]) -> bool:
        return any(key.startswith(self.section.keys) for key in keys)

    def problem(self, node: TalosNode) -> str:
        reason = node.without_config(self.error)[:_LONGEST]
        risk = ", which the node needs at every boot" if self.section.is_needed_at_boot else ""
        return f"Talos cannot apply {self.section.title}{risk}: {reason}"


def _is_understood(log: str) -> bool:
    if "controller failed" in log:
        return bool(_EVENT.search(log))
    # The end of a healthy node's log need not have an event.
    return ' {"component": ' in log or not log.strip()


def failures_in(log: str) -> list[Failure]:
    if not _is_understood(log):
        raise LogFormatError(UNKNOWN_FORMAT)
    failures: dict[str, Failure] = {}
    for time, back_off, text in _EVENT.findall(log):
        try:
            fields = json.loads(text)
        except ValueError:
            continue
        controller = fields.get("controller", "")
        last = failures.pop(controller, None)
        error = fields.get("error", "")
        section = next((part for part in _SECTIONS if part.matches(controller, error)), None)
        if section and error:
            failures[controller] = Failure(section=section, error=error, time=time)
        elif last and back_off:
            # The back-off starts at half a second, and grows with each failure in a row.
            failures[controller] = replace(last, is_repeated=not back_off.endswith("ms"))
    return list(failures.values())


def failures_of(node: TalosNode) -> list[Failure]:
    command = ("logs", LOG, "--tail=2000")
    log = node.ask(*command, timeout=30)
    if "controller starting" in log.rstrip().rpartition("\n")[2]:
        # That controller may be about to fail again.
        log = node.ask(*command, timeout=30)
    return failures_in(log)


class FailureWatch:
    """Tells the failures of a node's current config from passing ones and those of an older one."""

    def __init__(self, node: TalosNode, first_times: dict[str, str] | None = None) -> None:
        """Pass the same `first_times` to continue a watch with a new connection."""
        self._node = node
        self._first_times = {} if first_times is None else first_times
        self.failures: list[Failure] = []
        self.has_unknown_format = False

    def poll(self) -> None:
        try:
            self.failures = failures_of(self._node)
        except LogFormatError:
            # Waiting would not help, and would block the rollback to a known Talos.
            self.failures = []
            self.has_unknown_format = True
        for failure in self.failures:
            self._first_times.setdefault(failure.identity, failure.time)

    def is_lasting(self, failure: Failure) -> bool:
        return failure.is_repeated and failure.time != self._first_times[failure.identity]

    def message(self, failure: Failure) -> str:
        return f"{self._node.name}: {failure.problem(self._node)}; {FIX}"

    def refuse_lasting(self, failures: Iterable[Failure]) -> None:
        for failure in failures:
            if failure.section.is_needed_at_boot and self.is_lasting(failure):
                raise OxideError(self.message(failure))
