"""The nodes of a cluster as they are planned, by the names of their servers, and the ways into it."""

from dataclasses import dataclass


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
