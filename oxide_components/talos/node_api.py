"""One existing node as the operator reaches it: its Talos API, through whichever control plane gets there."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from oxide_components.engine.progress import stop_if_interrupted
from oxide_components.errors import without_values
from oxide_components.facts.nodes import Endpoint
from oxide_components.formats import go_yaml

from .talosctl import Talosctl, TalosError

_PROBE_TIMEOUT = 8.0
_NEEDS_REBOOT = re.compile(r"can't be applied in immediate mode|requires a reboot")
_TAG = re.compile(r"Tag:\s+(\S+)")
_REFUSED = re.compile(r"^error applying (new )?configuration: ")
_LOST = re.compile(
    r"Unavailable|DeadlineExceeded|Canceled|EOF|no answer within|connection (reset|closed)"
)


@dataclass(frozen=True, kw_only=True)
class Service:
    """One of Talos' own services on one node."""

    state: str
    event: str
    """What happened to it last."""

    @property
    def is_running(self) -> bool:
        """Whether it has started, which says nothing about its health."""
        return self.state == "Running"

    @property
    def is_given_up(self) -> bool:
        """Whether it has failed before it could start, as where no registry has its image for two minutes. Talos does not try again."""
        return self.state == "Failed" and "run pre stage" in self.event

    def __str__(self) -> str:
        return f"{self.state}: {self.event}" if self.event else self.state


def service_of(answer: str) -> Service:
    """The service that an answer of `talosctl service NAME` is about."""
    values = {}
    for line in answer.splitlines():
        heading, _, value = line.partition("  ")
        if heading:
            values[heading] = value.strip()
    if "STATE" not in values:
        raise TalosError("talosctl service: no state in the answer")
    # The newest comes first: `[Failed]: Failed to run pre stage: ... (5s ago)`.
    event = values.get("EVENTS", "").partition("]: ")[2].rpartition(" (")[0]
    return Service(state=values["STATE"], event=event)


class TalosNode:
    """
    The Talos API of one node. A call that the node refuses, or that no control plane gets to it, raises a TalosError.

    `address` is its private one. A control plane is reached through the others first, which stay while it restarts.
    """

    def __init__(
        self, talosctl: Talosctl, name: str, address: str, control_planes: Sequence[Endpoint]
    ) -> None:
        self.name = name
        self._talosctl = talosctl
        self._address = address
        self._endpoints = sorted(control_planes, key=lambda via: via.name == name)

    def silent_reason(self) -> str | None:
        """None when the node answers, else why not."""
        try:
            self.ask("version")
        except TalosError as error:
            return str(error)
        return None

    def config(self, timeout: float = 30) -> str:
        """The machine config that the node runs with."""
        # As YAML the resource is a document whose spec is the config's text.
        answer = self.ask("get", "machineconfig", "v1alpha1", "-o", "yaml", timeout=timeout)
        try:
            return str(go_yaml.load(answer)["spec"])
        except (go_yaml.YAMLError, KeyError, TypeError):
            # The parser would quote the config.
            raise TalosError(f"{self.name} has not answered with a machine config") from None

    def apply(self, config: str, *, staged: bool = False) -> bool:
        """Hand the node a config; a staged one takes effect with the next boot. False, and nothing changes, where it needs a reboot."""
        mode = "staged" if staged else "no-reboot"
        with self._talosctl.file(config) as file:
            try:
                self.run("apply-config", f"--mode={mode}", f"--file={file}", timeout=60)
            except TalosError as error:
                if not staged and _NEEDS_REBOOT.search(str(error) + error.output):
                    return False
                # Talos' answer may quote the config.
                said = without_values(error.output or str(error), go_yaml.values(config))
                reason = _REFUSED.sub("", said)[:300]
                raise TalosError(f"talosctl apply-config on {self._address}: {reason}") from None
        return True

    def service(self, name: str) -> Service:
        return service_of(self.ask("service", name))

    def boot_id(self) -> str:
        """What is different after every boot; the node's kubelet reports it too."""
        return self.ask("read", "/proc/sys/kernel/random/boot_id").strip()

    def version(self) -> str:
        """Talos version that the node runs, such as v1.13.9."""
        found = _TAG.search(self.ask("version").partition("Server:")[2])
        if found is None:
            raise TalosError(f"{self.name} has not answered with its version")
        return found[1]

    def schematic(self) -> str:
        """Return the schematic of the node's image. Empty if it is not from the Image Factory."""
        try:
            documents = go_yaml.load_all(self.ask("get", "extensions", "-o", "yaml"))
        except go_yaml.YAMLError:
            raise TalosError(f"{self.name} has not answered with its extensions") from None
        for document in documents:
            metadata = ((document or {}).get("spec") or {}).get("metadata") or {}
            if metadata.get("name") == "schematic":
                return str(metadata.get("version", ""))
        return ""

    def reboot(self) -> None:
        """Ask the node to restart. A lost answer is no error: a node that restarts may not get to it."""
        try:
            self.run("reboot", "--wait=false", timeout=60)
        except TalosError as error:
            if not is_lost(error):
                raise

    def ask(self, *args: str, timeout: float = _PROBE_TIMEOUT) -> str:
        """What the node answers to a call that may be made more than once."""
        return self._through(*args, timeout=timeout)[1]

    def run(self, *args: str, timeout: float = 30) -> str:
        """One call, made exactly once, through a control plane that has just got a harmless one to the node."""
        via, _ = self._through("version")
        # All such calls change the node: apply-config, upgrade, reboot, etcd leave.
        stop_if_interrupted(f"`talosctl {args[0]}` on {self.name}")
        return self._talosctl.run(
            *args, node=self._address, endpoint=via.public_address, timeout=timeout
        )

    def _through(self, *args: str, timeout: float = _PROBE_TIMEOUT) -> tuple[Endpoint, str]:
        """The first control plane that gets a call to the node, and the answer; it may be made through several."""
        error = TalosError(f"{self.name}: no control plane to go through")
        for via in self._endpoints:
            try:
                answer = self._talosctl.run(
                    *args, node=self._address, endpoint=via.public_address, timeout=timeout
                )
            except TalosError as caught:
                error = caught
            else:
                # The next call starts with this one, unless it is the node itself.
                if via.name != self.name:
                    self._endpoints = [via, *(one for one in self._endpoints if one != via)]
                return via, answer
        raise error


def is_lost(error: Exception) -> bool:
    """Whether only the answer to a call was lost: the node may do what it was asked for."""
    return isinstance(error, TalosError) and bool(_LOST.search(str(error)))
