"""
Ask Talos whether a node has finished booting.

The boot ends once every service has started, including those of system extensions. The node can be
Ready before that. After 70 minutes, Talos gives up and reboots. A control plane's boot can need
etcd's quorum, so never wait for it before the bootstrap or during a repair.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from .node_api import Service, TalosNode
from .talosctl import TalosError

RUNNING: Final = "running"
"""The stage after the boot. It stays the same if a service fails later."""


@dataclass(frozen=True)
class UnfinishedBoot:
    reason: str
    fix: str

    def __str__(self) -> str:
        return f"{self.reason}; {self.fix}"


def unfinished_boot(node: TalosNode) -> UnfinishedBoot | None:
    """Return None, after one request, if the node has finished booting."""
    stage = node.stage()
    return None if stage == RUNNING else explain_stage(node, stage)


def explain_stage(node: TalosNode, stage: str) -> UnfinishedBoot:
    """Name the services for which the boot waits, if Talos lists any."""
    services = {}
    with suppress(TalosError):
        services = node.pending_services() if stage == "booting" else {}
    if not services:
        fix = f"if that lasts, look at `talosctl -n {node.address} dmesg`"
        return UnfinishedBoot(f'Talos is in the stage "{stage}"', fix)
    states = ", ".join(f"{name} ({service})" for name, service in services.items())
    reason = f"Talos has not finished booting: {states}"
    return UnfinishedBoot(reason, _fix(node, services))


def _fix(node: TalosNode, services: Mapping[str, Service]) -> str:
    extensions = [name for name in services if name.startswith("ext-")]
    unconfigured = [name for name in extensions if services[name].awaits_config]
    fix = f"look at `talosctl -n {node.address} service`"
    if unconfigured:
        names = " and one named ".join(name.removeprefix("ext-") for name in unconfigured)
        fix = f"add an ExtensionServiceConfig named {names} to this node's talos.patches"
    return f"{fix}, or remove the extension from talos.extensions" if extensions else fix
