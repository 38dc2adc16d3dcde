"""
A client for the Talos API of one node. Requests go through any control plane that can forward them
to the node.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Any

from oxide_components.common.facts.image_factory import VIRTUAL_EXTENSIONS
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.facts.versions import has_etcd_controllers
from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.paths import value_at
from oxide_components.common.process.progress import stop_if_interrupted
from oxide_components.messages.redaction import without_values

from .config_errors import installer_errors
from .talosctl import NoAnswerError, Talosctl, TalosError

_PROBE_TIMEOUT = 8.0
_LONGEST_CAUSE = 500
_BUSY = "another installation/upgrade is already in progress"
_NEEDS_REBOOT = re.compile(r"can't be applied in immediate mode|requires a reboot")
_TAG = re.compile(r"Tag:\s+(\S+)")
_UPTIME = re.compile(r"(\d+\.\d+) ")
_REFUSED = re.compile(r"^error applying (new )?configuration: ")
_PUBLIC_IMAGE = re.compile(r"(ghcr\.io/siderolabs|registry\.k8s\.io)/[\w/-]+:[\w.-]+$")
_LIKE_A_VALUE = re.compile(r'"([^"]*)"|(?<![^\s"])([^\s"]*[\d/=@_][^\s"]*)')
_SERVICE_ROW = re.compile(r"^\S+ +(\S+) +(\w+) +(OK|Fail|\?) +\S* ago *(.*)$", re.MULTILINE)
_UNREADABLE_SNAPSHOT = re.compile(r"error (verifying|recovering from the) snapshot")
_UNREGISTERED = "is not registered"
_FAILED_RECOVERY = "failed to recover etcd from the snapshot"
_LOST = re.compile(r"Unavailable|DeadlineExceeded|Canceled|EOF|connection (reset|closed)")


class InstallerBusyError(TalosError):
    """The node is already installing Talos."""


class InstallerFailedError(TalosError):
    """The installer has run, and has exited with an error."""


@dataclass(frozen=True, kw_only=True)
class Service:
    """The state of one Talos service, such as etcd or the kubelet, on one node."""

    state: str
    event: str
    """The service's most recent event. It may quote the machine config: see `TalosNode.service`."""
    is_given_up: bool
    """
    Whether the service failed before it could start, for example because its image could not be
    pulled for two minutes, and Talos does not retry it.
    """
    is_retried: bool = False
    """Whether it failed in that way, but Talos retries it each minute, as 1.15 does with etcd."""
    is_registered: bool = True
    """False for an etcd that waits for its data. `state` is then the phase of its membership."""
    has_rejected_snapshot: bool = False
    """Whether etcd could not be restored from the snapshot of the last bootstrap."""
    awaits_config: bool = False
    """Whether the service of a system extension waits for its ExtensionServiceConfig."""
    is_crashing: bool = False
    """Whether the service has exited, and waits for Talos to start it again."""

    @property
    def is_running(self) -> bool:
        """Whether the service is running. It may still be unhealthy."""
        return self.state == "Running"

    def __str__(self) -> str:
        return f"{self.state}: {self.event}" if self.event else self.state


def etcd_query(etcd: Service | None) -> str:
    """Return the arguments with which talosctl shows why this etcd is not running."""
    return "service etcd" if etcd is None or etcd.is_registered else "get etcdmembershipstatus"


def service_of(answer: str) -> Service:
    """Parse the output of `talosctl service NAME`."""
    values = {}
    for line in answer.splitlines():
        heading, _, value = line.partition("  ")
        if heading:
            values[heading] = value.strip()
    if "STATE" not in values:
        raise TalosError("talosctl service: the output has no state")
    # The newest event comes first: `[Failed]: Failed to run pre stage: ... (5s ago)`.
    event = values.get("EVENTS", "").partition("]: ")[2].rpartition(" (")[0]
    return _service(values["STATE"], event)


def _service(state: str, event: str) -> Service:
    return Service(
        state=state,
        event=event,
        is_given_up=state == "Failed" and "run pre stage" in event,
        has_rejected_snapshot=state == "Failed" and bool(_UNREADABLE_SNAPSHOT.search(event)),
        awaits_config=state == "Waiting" and "extension service config" in event,
        is_crashing=state == "Waiting" and "going to restart" in event,
    )


def schematic_in(extensions: Iterable[Mapping[str, Any]]) -> str:
    """Return the schematic ID among a node's extensions. Empty unless from the Image Factory."""
    for extension in extensions:
        metadata = (extension.get("spec") or {}).get("metadata") or {}
        if metadata.get("name") == "schematic":
            return str(metadata.get("version", ""))
    return ""


@dataclass(frozen=True, kw_only=True)
class Extensions:
    """The system extensions that a node runs."""

    schematic: str
    """Empty unless the node's image is from the Image Factory."""
    names: Sequence[str]


class TalosNode:
    """
    A client for the Talos API of one node. Methods raise TalosError if a call fails or cannot be
    routed.

    `address` is the node's private IP address. The `control_planes` are the Talos API endpoints
    that forward requests to the node. If the node is itself a control plane, the other control
    planes are tried first, because they stay up while the node restarts.
    """

    def __init__(
        self, talosctl: Talosctl, name: str, address: str, control_planes: Sequence[Endpoint]
    ) -> None:
        self.name = name
        self._talosctl = talosctl
        self.address = address
        self._endpoints = sorted(control_planes, key=lambda via: via.name == name)

    def silent_reason(self) -> str | None:
        """Return the error if the node's Talos API is unreachable, or None if it responds."""
        try:
            self.ask("version")
        except TalosError as error:
            return str(error)
        return None

    def config(self, timeout: float = 30) -> str:
        """Return the node's running machine config."""
        # In YAML output, the resource's `spec` is the config as a string.
        match self.get("machineconfig", "v1alpha1", what="a machine config", timeout=timeout):
            case [{"spec": config}]:
                return str(config)
        raise TalosError(f"{self.name} did not return a machine config") from None

    def install(self, image: str, timeout: float) -> None:
        """Install Talos for the next boot, without rebooting."""
        try:
            self.run_once("upgrade", f"--image={image}", "--no-reboot", timeout=timeout)
        except TalosError as error:
            if _BUSY in str(error) + error.output:
                raise InstallerBusyError(_BUSY) from None
            if cause := installer_errors(error.output):
                shown = self.without_config(cause)[-_LONGEST_CAUSE:]
                raise InstallerFailedError(f"{error}: {shown}") from None
            raise

    def apply(self, config: str, *, staged: bool = False) -> bool:
        """
        Apply a config without a reboot or, with `staged`, save it for the next boot.

        Return True on success. If the config is not staged and requires a reboot, change nothing
        and return False.
        """
        mode = "staged" if staged else "no-reboot"
        with self._talosctl.file(config) as file:
            try:
                self.run_once("apply-config", f"--mode={mode}", f"--file={file}", timeout=60)
            except TalosError as error:
                if not staged and _NEEDS_REBOOT.search(str(error) + error.output):
                    return False
                # Remove values from the error: Talos may quote the config.
                printed = without_values(error.output or str(error), go_yaml.values(config))
                reason = _REFUSED.sub("", printed)[:300]
                raise type(error)(f"talosctl apply-config on {self.address}: {reason}") from None
        return True

    def service(self, name: str) -> Service:
        """Return a service's state, with an event that is safe to show if it is not running."""
        service = self._etcd() if name == "etcd" else service_of(self.ask("service", name))
        return replace(service, event="") if service.is_running else self._redacted(service)

    def _etcd(self) -> Service:
        try:
            service = service_of(self.ask("service", "etcd"))
        except TalosError as error:
            if _UNREGISTERED in str(error) + error.output and has_etcd_controllers(self.version()):
                return self._unregistered_etcd()
            raise
        if service.is_given_up and has_etcd_controllers(self.version()):
            return replace(service, is_given_up=False, is_retried=True)
        return service

    def _unregistered_etcd(self) -> Service:
        """Talos 1.15 registers etcd only once it has data, is bootstrapped, or has joined."""
        waiting = Service(state="not started", event="", is_given_up=False, is_registered=False)
        # A failed restore stays in the status while Talos tries the next snapshot. Talos marks a
        # request with a finalizer when it is done, so read the request first.
        requests = self.get("etcdbootstraprequest", what="its bootstrap request")
        if any(not value_at(request, "metadata.finalizers") for request in requests):
            return replace(waiting, state="bootstrapping")
        match self.get("etcdmembershipstatus", what="its etcd membership"):
            case [{"spec": {"phase": phase} as spec}]:
                event = str(spec.get("error", ""))
                is_rejected = event.startswith(_FAILED_RECOVERY)
                # The rest only says that there is no cluster to join.
                event = event.partition("; ")[0] if is_rejected else event
                return replace(waiting, state=phase, event=event, has_rejected_snapshot=is_rejected)
        return waiting

    def pending_services(self) -> dict[str, Service]:
        """Return the services that have not started, or whose health check fails."""
        return {
            name: self._redacted(_service(state, event))
            for name, state, health, event in _SERVICE_ROW.findall(self.ask("service"))
            if state not in ("Finished", "Skipped") and (state != "Running" or health == "Fail")
        }

    def _redacted(self, service: Service) -> Service:
        return replace(service, event=self.without_config(service.event))

    def without_config(self, text: str) -> str:
        """Remove the values of the node's machine config from a message."""
        try:
            values = go_yaml.values(self.config(_PROBE_TIMEOUT))
        except TalosError:
            values = [quoted or word for quoted, word in _LIKE_A_VALUE.findall(text)]
        hidden = [value for value in values if not _PUBLIC_IMAGE.match(value)]
        return without_values(text, hidden)

    def stage(self) -> str:
        """Return Talos' machine stage, such as "booting" or "running"."""
        match self.get("machinestatus", what="its stage"):
            case [{"spec": {"stage": stage}}]:
                return str(stage)
        raise TalosError(f"{self.name} did not return its stage")

    def boot_id(self) -> str:
        """
        Return the kernel's boot ID, which changes with each boot. The kubelet reports the same ID
        in the Node's status.
        """
        return self.ask("read", "/proc/sys/kernel/random/boot_id").strip()

    def uptime(self) -> timedelta:
        match = _UPTIME.match(self.ask("read", "/proc/uptime"))
        if match is None:
            raise TalosError(f"{self.name} did not return its uptime")
        return timedelta(seconds=float(match[1]))

    def version(self) -> str:
        """Return the Talos version that the node runs, such as v1.13.9."""
        match = _TAG.search(self.ask("version").partition("Server:")[2])
        if match is None:
            raise TalosError(f"{self.name} did not return its Talos version")
        return match[1]

    def extensions(self, timeout: float = _PROBE_TIMEOUT) -> Extensions:
        resources = self.get("extensions", what="its extensions", timeout=timeout)
        names = {value_at(resource, "spec.metadata.name") for resource in resources}
        chosen = filter(None, names - VIRTUAL_EXTENSIONS)
        return Extensions(schematic=schematic_in(resources), names=sorted(chosen))

    def reboot(self) -> None:
        """
        Request a reboot.

        A lost connection is ignored, because the node may go down before it replies.
        """
        try:
            self.run_once("reboot", "--wait=false", timeout=60)
        except TalosError as error:
            if not is_lost(error):
                raise

    def get(self, *resource: str, what: str, timeout: float = _PROBE_TIMEOUT) -> list[Any]:
        """Return the resources that `talosctl get` lists. `what` names them in an error."""
        answer = self.ask("get", *resource, "-o", "yaml", timeout=timeout)
        try:
            return [document for document in go_yaml.load_all(answer) if document]
        except go_yaml.YAMLError:
            # Omit the parser's message, which could quote a machine config.
            raise TalosError(f"{self.name} did not return {what}") from None

    def ask(self, *args: str, timeout: float = _PROBE_TIMEOUT) -> str:
        """
        Run an idempotent talosctl command on the node, and return its output.

        Each control plane is tried as the endpoint until one succeeds.
        """
        return self._through(*args, timeout=timeout)[1]

    def run_once(self, *args: str, timeout: float = 30) -> str:
        """
        Run a talosctl command that must not be repeated, and return its output.

        A `talosctl version` call first finds a control plane that can reach the node. The command
        is then sent exactly once, through that control plane.
        """
        via, _ = self._through("version")
        # Check for Ctrl-C: these commands change the node (apply-config, upgrade, reboot, etcd
        # leave).
        stop_if_interrupted(f"`talosctl {args[0]}` on {self.name}")
        return self._talosctl.run(*args, node=self.address, endpoint=via.address, timeout=timeout)

    def _through(self, *args: str, timeout: float = _PROBE_TIMEOUT) -> tuple[Endpoint, str]:
        """
        Run a command on the node, trying each control plane as the endpoint.

        Return the first control plane through which it succeeds, and the command's output.
        """
        error = TalosError(
            f"{self.name}: no control plane can forward Talos API requests to this node"
        )
        for via in self._endpoints:
            try:
                answer = self._talosctl.run(
                    *args, node=self.address, endpoint=via.address, timeout=timeout
                )
            except TalosError as caught:
                error = caught
            else:
                # Try this endpoint first next time, unless it is the node itself.
                if via.name != self.name:
                    self._endpoints = [
                        via,
                        *(endpoint for endpoint in self._endpoints if endpoint != via),
                    ]
                return via, answer
        raise error


def is_lost(error: Exception) -> bool:
    """
    Return whether an error is a lost connection or a timeout.

    After such an error, the node may still have carried out the request.
    """
    if isinstance(error, NoAnswerError):
        return True
    if isinstance(error, InstallerFailedError):
        return False
    return isinstance(error, TalosError) and bool(_LOST.search(str(error)))


def is_refused(error: Exception) -> bool:
    """Return whether the host has rejected the connection. Hetzner's firewall only drops them."""
    return "connection refused" in str(error)
