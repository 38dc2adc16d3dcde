"""Data classes for a cluster's desired nodes and its control plane endpoints."""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field

from .naming import CONTROL_PLANE_POOL


@dataclass(frozen=True, kw_only=True)
class Endpoint:
    """A control plane through which Oxide reaches the Talos and Kubernetes APIs."""

    name: str
    private_address: str
    """The static IP address in the cluster's private network."""
    public_address: str
    """
    The IP address at which Oxide calls the control plane's APIs. This is the private address if the
    node has no public one.
    """

    @property
    def is_public(self) -> bool:
        """Whether the control plane is reached at a public IP address."""
        return self.public_address != self.private_address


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
