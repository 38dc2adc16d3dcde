"""Data that saves requests and repeated warnings. Whoever needs a value first fills it in."""

import threading
from dataclasses import dataclass, field

from hcloud.servers import BoundServer

from oxide_components.common.process.progress import log_warning

from .cluster_data import ClusterData


@dataclass
class HetznerCache(ClusterData):
    servers: dict[str, BoundServer] | None = field(default=None, repr=False)
    """The project's servers by ID, or None until they are listed. Use `nodes.servers.Servers`."""
    is_cluster_missing: bool | None = None
    """Whether this refresh found none of the cluster's objects. None until queried."""
    lock: threading.Lock = field(default_factory=threading.Lock)
    """Held while a value is determined, so that Hetzner is queried only once."""


@dataclass
class Outages(ClusterData):
    """The APIs that did not answer, so that a preview does not wait for them again."""

    is_kubernetes_silent: bool = False
    is_talos_silent: bool = False
    silent_nodes: int = 0
    """How many nodes did not report their extensions."""
    is_hetzner_silent: bool = False
    skip_type_checks_until: float = float("-inf")
    """A value of `time.monotonic()`."""


@dataclass
class Reported(ClusterData):
    """The subjects that a preview has already checked and reported."""

    has_wait_conditions: bool = False
    repairs: set[str] = field(default_factory=set)
    """Node names."""
    deleted_servers: set[int] = field(default_factory=set)
    _warnings: set[str] = field(default_factory=set)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def warn_once(self, urn: str | None, text: str) -> None:
        """Log a warning that is the same for many nodes, unless this run already has."""
        with self._lock:
            is_new = text not in self._warnings
            self._warnings.add(text)
        if is_new:
            log_warning(urn, text)
