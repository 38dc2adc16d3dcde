"""The nodes of a cluster as they are planned, by the names of their servers, and the ways into it."""

from collections.abc import Sequence
from dataclasses import dataclass, field


@dataclass(frozen=True, kw_only=True)
class Endpoint:
    """A control plane, as the way into its cluster."""

    name: str
    private_address: str
    """Fixed address in the cluster's network."""
    public_address: str
    """Address that takes Talos and Kubernetes API calls."""

    @property
    def is_public(self) -> bool:
        """Whether it takes them from outside of the cluster's network."""
        return self.public_address != self.private_address


@dataclass(frozen=True, kw_only=True)
class PlannedNode:
    """One node that a cluster is meant to have."""

    name: str
    role: str
    """control-plane or worker."""
    pool: str
    index: int
    """Number in the pool, from 1; the highest leaves first."""
    location: str = ""
    """Hetzner location. Plain, a change is refused in the preview, because servers cannot move."""
    private_address: str = ""
    """Address in the cluster's network; empty where it is not fixed."""


@dataclass(frozen=True, kw_only=True)
class WantedNode:
    """What a node is meant to be. In a preview, values can be unknown."""

    name: str
    role: str
    pool: str
    server_type: str
    fallback_types: Sequence[str] = ()
    """Other server types that are as good. A server with one of them keeps it."""
    image_id: str = ""
    """The image of a new or rebuilt server."""
    config: str = field(default="", repr=False)
    """The machine config, unpacked. Empty if the run does not know it."""
    talos_version: str
    schematic_id: str = ""
    needs_schematic: bool = False
    """Whether another schematic alone is a reason to install. If not, the node keeps its own."""
    is_held: bool = False
    """Whether the node keeps the Talos that it runs, as with `rollout.pause`."""
    has_changed: bool = False
    """Whether the last run wanted something else."""
    is_unfinished: bool = False
    """Whether an earlier run has started to change the node, and has not finished."""
    reverts_change: bool = False
    """Whether that run wanted another config or Talos, which may be why the node is down."""
