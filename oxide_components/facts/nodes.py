"""Data classes for a cluster's desired nodes and its control plane endpoints."""

from collections.abc import Sequence
from dataclasses import dataclass, field


@dataclass(frozen=True, kw_only=True)
class Endpoint:
    """A control plane through which Oxide reaches the Talos and Kubernetes APIs."""

    name: str
    private_address: str
    """The static IP address in the cluster's private network."""
    public_address: str
    """The IP address for API calls. It is the private one if the node has no public address."""

    @property
    def is_public(self) -> bool:
        """Whether the control plane is reached at a public IP address."""
        return self.public_address != self.private_address


@dataclass(frozen=True, kw_only=True)
class PlannedNode:
    """The name and position of one node that the settings require."""

    name: str
    role: str
    """The node's role: `control-plane` or `worker`."""
    pool: str
    index: int
    """The node's 1-based number in its pool. Scaling down removes the highest number first."""
    location: str = ""
    """
    The Hetzner location. Servers cannot move, so a preview rejects a change if it knows the new
    location.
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
    """Other acceptable server types. A server that has one of them keeps it."""
    image_id: str = ""
    """The image of a new or rebuilt server."""
    config: str = field(default="", repr=False)
    """The uncompressed machine config. Empty if the run does not know it."""
    talos_version: str
    schematic_id: str = ""
    needs_schematic: bool = False
    """
    Whether a different Image Factory schematic triggers a Talos install even if the Talos version
    is unchanged.
    """
    is_held: bool = False
    """Whether Talos upgrades are paused for this node, for example by `rollout.pause`."""
    has_changed: bool = False
    """Whether the desired state differs from that of the last run."""
    is_unfinished: bool = False
    """Whether an earlier run has started to change the node, and has not finished."""
    reverts_change: bool = False
    """
    Whether this update replaces an unfinished change that had a different config or Talos version.
    That change may have broken the node.
    """
