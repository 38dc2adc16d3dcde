"""Check the time, MTU and volumes of each node through the Talos API, and report its hardware."""

import hashlib
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cached_property
from typing import Any, Final

from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.resources import specs_by_id
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.clients.talos.volume_status import VolumeStatus, volumes_of
from oxide_components.cluster.machine_config.volume_changes import encrypted_volumes
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.common.facts.hetzner_limits import PRIVATE_NETWORK_MTU

from .checks import Check, Result, judged, skipped, unchecked

type _Verdicts = Iterator[Finding | None]
"""One item for each thing that a check has looked at. None means that it is in order."""

_THREADS: Final = 8


class Machine:
    """One node, as its Talos API describes it. Methods raise TalosError."""

    def __init__(self, talosctl: Talosctl, cluster: RecordedCluster, node: KubeNode) -> None:
        self.name = node.name
        self._node = node
        self._talos = TalosNode(talosctl, node.name, node.internal_address, cluster.control_planes)
        self._wanted = next(
            (recorded.wanted for recorded in cluster.nodes if recorded.name == node.name), None
        )

    def time(self) -> _Verdicts:
        for status in self._get("timestatus").values():
            # Talos reports a clock that it does not synchronize as in sync.
            if not status.get("syncDisabled"):
                step = (
                    "allow outgoing TCP to port 4460 (NTS) and UDP to port 123, and look at "
                    f"`talosctl -n {self._node.internal_address} get timeservers`"
                )
                problem = "its clock is not synchronized with a time server"
                yield None if status.get("synced") else Finding(self.name, problem, step)

    def mtu(self) -> _Verdicts:
        address = self._node.internal_address
        addresses = self._get("addresses").values()
        own = (
            entry["linkName"] for entry in addresses if entry["address"].startswith(f"{address}/")
        )
        if (link := next(own, None)) is None:
            raise TalosError(f"no link has the address {address}")
        mtu = self._get("links", link)[link]["mtu"]
        problem = f"its private link {link} has the MTU {mtu}, not {PRIVATE_NETWORK_MTU}"
        step = "remove the patch that sets this MTU, if there is one, and run `pulumi up --refresh`"
        yield None if mtu == PRIVATE_NETWORK_MTU else Finding(self.name, problem, step)

    def encryption(self) -> _Verdicts:
        config = (self._wanted and self._wanted.config) or self._talos.config()
        for name in sorted(encrypted_volumes(config)):
            encrypted = {
                volume.id for volume in self._volumes if volume.encryption_provider == "luks2"
            }
            problem = f"its partition {name} is not encrypted, unlike its settings"
            step = "run `oxide diagnose`: only a reinstallation encrypts a node's disk"
            yield None if name in encrypted else Finding(self.name, problem, step)

    def user_volumes(self) -> _Verdicts:
        for volume in self._volumes:
            if volume.is_user_volume:
                problem = f"its user volume {volume.name} is {volume.phase}, not ready"
                status = f"talosctl -n {self._node.internal_address} get volumestatus {volume.id}"
                step = f"check that its disk is attached, and look at `{status} -o yaml`"
                yield None if volume.is_ready else Finding(self.name, problem, step)

    def hardware(self) -> dict[str, str | None]:
        """Return a hash of the UUID only, because Talos derives the disk's key from the UUID."""
        firmware = fingerprint = None
        with suppress(TalosError):
            is_efi = "efi" in self._talos.ask("list", "/sys/firmware").split()
            firmware = "UEFI" if is_efi else "BIOS"
        if uuid := self._node.system_uuid:
            fingerprint = hashlib.sha256(uuid.encode()).hexdigest()[:12]
        return {
            "name": self.name,
            "talos": self._node.talos_version,
            "kubernetes": self._node.kubelet_version,
            "firmware": firmware,
            "uuid_hash": fingerprint,
        }

    @cached_property
    def _volumes(self) -> list[VolumeStatus]:
        return volumes_of(self._talos)

    def _get(self, *resource: str) -> dict[str, Mapping[str, Any]]:
        documents = self._talos.get(*resource, what=f"its {resource[0]}")
        if not (specs := specs_by_id(documents)):
            raise TalosError(f"talosctl get {resource[0]}: the response is empty")
        return specs


CHECKS: Final[Mapping[Check, tuple[Callable[[Machine], _Verdicts], str, str]]] = {
    Check.TIME: (Machine.time, "the clocks are synchronized", "time sync is disabled"),
    Check.MTU: (Machine.mtu, f"the private links have the MTU {PRIVATE_NETWORK_MTU}", ""),
    Check.ENCRYPTION: (Machine.encryption, "the system disks use LUKS2", "not configured"),
    Check.USER_VOLUMES: (Machine.user_volumes, "the user volumes are ready", "not configured"),
}
"""Each check's method, its summary if it passes, and its summary if it applies to no node."""


def examine(
    machines: Sequence[Machine], wanted: Collection[Check]
) -> tuple[list[Result], list[dict[str, str | None]]]:
    """Return the results of the wanted checks, and the hardware of each node."""
    checks = [check for check in CHECKS if check in wanted]

    def ask(machine: Machine) -> dict[Check, list[Finding | None]]:
        verdicts: dict[Check, list[Finding | None]] = {}
        for check in checks:
            try:
                verdicts[check] = list(CHECKS[check][0](machine))
            except TalosError as error:
                verdicts[check] = [unchecked(machine.name, str(error))]
        return verdicts

    with ThreadPoolExecutor(_THREADS) as threads:
        answers = threads.map(ask, machines)
        hardware = threads.map(Machine.hardware, machines)
    by_node = list(answers)
    results = [_result(check, [verdicts[check] for verdicts in by_node]) for check in checks]
    return results, list(hardware)


def _result(check: Check, by_node: Sequence[Sequence[Finding | None]]) -> Result:
    _, proof, not_applicable = CHECKS[check]
    if not (count := sum(map(bool, by_node))):
        return skipped(check, not_applicable)
    findings = (finding for verdicts in by_node for finding in verdicts if finding)
    return judged(check, f"{proof} on {count} of {len(by_node)} nodes", findings)
