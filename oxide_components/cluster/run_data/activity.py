"""A run's actions on a cluster so far. Here, empty means that nothing was done."""

import threading
from dataclasses import dataclass, field

from .cluster_data import ClusterData


@dataclass
class Attempts:
    """A run's actions on one node. `nodes.view.NodeView` describes the fields."""

    server_id: str = ""
    """The server on which the actions were tried."""
    tried: list[str] = field(default_factory=list)
    error: str = ""
    asks_for_reboot: bool = False
    lock: threading.Lock = field(default_factory=threading.Lock)
    """Held by the thread whose loop changes the node."""

    @property
    def is_busy(self) -> bool:
        return self.lock.locked()


@dataclass
class Activity(ClusterData):
    has_etcd_snapshot: bool = False
    replaced_control_planes: set[str] = field(default_factory=set)
    """The nodes whose replacement by Pulumi `Bootstrap` has checked."""
    _attempts: dict[str, Attempts] = field(default_factory=dict)

    def attempts(self, node: str) -> Attempts:
        return self._attempts.setdefault(node, Attempts())
