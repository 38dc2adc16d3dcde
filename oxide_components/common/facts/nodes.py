"""Data classes for a cluster's desired nodes and its control plane endpoints."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

from .naming import CONTROL_PLANE_POOL


@dataclass(frozen=True, kw_only=True)
class Endpoint:
    """A control plane through which Oxide reaches the Talos and Kubernetes APIs."""

    name: str
    private_address: str
    """The static IP address in the cluster's private network."""
    public_address: str
    """The private address if the node has no public one."""
    has_private_access: bool = False
    """Whether `api.access` closes the APIs at the public address."""

    @property
    def address(self) -> str:
        """The IP address at which Oxide and the user call the control plane's APIs."""
        return self.private_address if self.has_private_access else self.public_address

    @property
    def is_public(self) -> bool:
        """Whether the control plane has a public IP address."""
        return self.public_address != self.private_address


def has_private_access(control_planes: Iterable[Endpoint]) -> bool:
    return any(endpoint.has_private_access for endpoint in control_planes)


def with_access(control_planes: Iterable[Endpoint], *, is_private: bool) -> list[Endpoint]:
    return [replace(endpoint, has_private_access=is_private) for endpoint in control_planes]


def unused_addresses(control_planes: Iterable[Endpoint]) -> dict[str, str]:
    """Map each control plane's address that is not in use to the one that is."""
    return {
        address: node.address
        for node in control_planes
        for address in (node.public_address, node.private_address)
        if address != node.address
    }


def access_condition(control_planes: Iterable[Endpoint]) -> str:
    """Return what this machine needs to reach the APIs, to follow the words "check that"."""
    if has_private_access(control_planes):
        return "your VPN is connected, because api.access is private"
    return "your IP address is in adminCidrs"


@dataclass(frozen=True, kw_only=True)
class PlannedNode:
    """
    A node that the cluster should have according to the settings: its name, role, pool, index and
    location.
    """

    name: str
    role: str
    """The node's role: `control-plane` or `worker`."""
    pool: str
    index: int
    """The node's 1-based number in its pool. Scaling down removes the highest number first."""
    location: str = ""
    """
    The server's Hetzner location. A server cannot move, so changing the location of an existing
    node is an error. The preview reports that error if it already knows the new location.
    """
    private_address: str = ""
    """The static private IP address. Empty if Hetzner assigns one."""


@dataclass(frozen=True, kw_only=True)
class WantedNode:
    """The desired state of a node. In a preview, values can be unknown."""

    name: str
    role: str
    pool: str
    server_type: str
    fallback_types: Sequence[str] = ()
    """
    Server types that are acceptable in place of `server_type`. A server that has one of these types
    is not changed to `server_type`.
    """
    image_id: str = ""
    """The ID of the Hetzner image to use if the server has to be created or rebuilt."""
    config: str = field(default="", repr=False)
    """The desired machine config, uncompressed. Empty if it is not known in this Pulumi run."""
    talos_version: str
    schematic_id: str = ""
    pins_schematic: bool = False
    """Whether Oxide builds the image, so that a new server must run exactly `schematic_id`."""
    schematic_source: Sequence[str] = ()
    """The value of `talos.schematicId` if that is set, or else those of `talos.extensions`."""
    is_held: bool = False
    """
    Whether the node must keep its current Talos version and schematic for now, for example because
    the setting `rollout.pause` pauses upgrades.
    """

    def accepts(self, server_type: str) -> bool:
        """Return whether a server of this type can keep it."""
        return server_type in (self.server_type, *self.fallback_types)


def recreation_command(*names: str) -> str:
    """
    Return the command that creates the deleted servers of these nodes again.

    A refresh fails if a Kubernetes provider of the program points to a missing control plane.
    """
    has_control_plane = any(re.search(rf"-{CONTROL_PLANE_POOL}-\d+$", name) for name in names)
    return "oxide recover" if has_control_plane else "pulumi up --refresh"
