"""Bad values of settings: they pass every check of a preview, and then break nodes."""

from dataclasses import dataclass
from typing import Final, Literal

from oxide_components.common.facts.image_factory import schematic_id, schematic_of

from .objects import FIRST_TALOS, Server

BAD: Final = 3
"""The number for a setting's bad value in a `ClusterSpec`. Lower ones never break a node."""

Part = Literal["kubelet", "etcd", "api", "boot", "installer", "upgrade", "service"]
"""
The part of a node that a bad value breaks.

With `boot`, the node's Talos API is unreachable. With `installer`, the registry lacks the image.
With `upgrade`, the boot loader falls back to the previous system. With `service`, the node works,
but Talos does not finish booting until the node has `EXTENSION_CONFIG`.
"""

EXTENSION_CONFIG: Final = (
    "{apiVersion: v1alpha1, kind: ExtensionServiceConfig, name: zfs, environment: [A=b]}"
)

TYPES: Final = ("cx33", "cx43", "cx53", "cpx42")

PATCHES: Final = {
    "sysctl": "machine: {sysctls: {vm.max_map_count: 'value-%d'}}",
    "udev": "machine: {udev: {rules: ['rule %d']}}",
    "kubelet_argument": "machine: {kubelet: {extraArgs: {node-status-max-images: 'kubelet-%d'}}}",
    "api_argument": "cluster: {apiServer: {extraArgs: {v: 'api-%d'}}}",
    "etcd_argument": "cluster: {etcd: {extraArgs: {log-level: 'etcd-%d'}}}",
    "pool_sysctl": "machine: {sysctls: {fs.file-max: 'pool-%d'}}",
    "pool_udev": "machine: {udev: {rules: ['pool-rule-%d']}}",
}
"""The patch for each setting of a `ClusterSpec` or a `Pool`."""

_BAD_TEXTS: Final = {setting: patch.split("'")[1] % BAD for setting, patch in PATCHES.items()}


def talos_version(number: int) -> str:
    """The Talos version that a number stands for: the default, or a later patch release."""
    minor, _, patch = FIRST_TALOS.rpartition(".")
    return f"{minor}.{int(patch) + number}"


def extensions(number: int) -> list[str]:
    """The system extensions that a number stands for."""
    return [f"siderolabs/{name}" for name in ("iscsi-tools", "nfsd", "zfs")[:number]]


def schematic(number: int) -> str:
    """The id of the schematic with these extensions."""
    return schematic_id(schematic_of(extensions(number)))


_BAD_SCHEMATIC: Final = schematic(BAD)


@dataclass(frozen=True)
class Flaw:
    """The effect of one setting's bad value."""

    setting: str
    """A key of `PATCHES`, or `type`, `talos` or `extensions`."""
    part: Part
    node: str | None = None
    """The name of the only node that it breaks. None for all nodes that get it."""
    after_reboot: bool = False
    """The patch is read at boot only, so it takes a reboot to break the node and to repair it."""

    def breaks(self, server: Server) -> bool:
        """Whether the server runs with the bad value now, and does not tolerate it."""
        if self.node not in (None, server.name):
            return False
        if self.part == "service" and "ExtensionServiceConfig" in (server.config or ""):
            return False
        if self.setting == "type":
            return server.type == TYPES[BAD]
        if self.setting in ("talos", "extensions"):
            return self.is_in(server.talos, server.schematic)
        config = server.booted_config if self.after_reboot else server.config
        if self.setting == "etcd_argument":
            config = server.etcd_config
        return _BAD_TEXTS[self.setting] in (config or "")

    def is_in(self, version: str, schematic_id: str) -> bool:
        """Whether a Talos image has the bad value."""
        if self.setting == "talos":
            return version == talos_version(BAD)
        return self.setting == "extensions" and schematic_id == _BAD_SCHEMATIC
