"""The properties of the `Roster` resource."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Self

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.clients.kubernetes.scheduling import Place
from oxide_components.cluster.hetzner.project import Project
from oxide_components.common.facts.naming import ROLE_WORKER
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.engine.properties import is_known, record
from oxide_components.errors import OxideError

from .inputs import ChangeInputs


@record
class RosterProps(ChangeInputs):
    """The desired nodes of a cluster, or of a joining `WorkerPool`."""

    nodes: Sequence[PlannedNode] = ()
    """All nodes of all pools."""
    taken_pools: Sequence[str] = ()
    """For a joining pool: the names of the cluster's own pools, which it must not reuse."""
    subnet_id: str | None = None
    """For a joining pool: the workers' subnet, to check that the pool's token can access it."""
    autoscaled_pools: Sequence[str] = ()
    pool_taints: Mapping[str, Sequence[Mapping[str, str]]] | None = None
    """The taints of the pools that have any, by pool."""
    empty_pools: Sequence[str] | None = None
    """The pools that a composed cluster declares with a count of 0."""
    superseded: Sequence[PlannedNode] | None = None
    """Output: old workers, which `ReplacedWorkers` removes once the new workers are Ready."""
    leaving: Sequence[PlannedNode] | None = None
    """Output: nodes whose removal has begun. They can be added back while their servers exist."""
    to_remove: Sequence[str] | None = None
    """Output, only in a preview: the names of the nodes that the update will remove."""
    wanted: str = ""
    """
    A hash of the nodes' desired state, so that a change to any node updates this resource. The
    output differs if a control plane that is down could not be examined or repaired.
    """

    @property
    def planned(self) -> Sequence[PlannedNode]:
        """All desired nodes. Empty if they are unknown in a preview."""
        return self.nodes if is_known(self.nodes) else ()

    @property
    def names(self) -> set[str]:
        return {node.name for node in self.planned}

    @property
    def departing(self) -> list[PlannedNode]:
        """The nodes whose removal is planned or begun, and whose servers may still exist."""
        return [*(self.superseded or ()), *(self.leaving or ())]

    def new_place(self, pool: str, location: str = "") -> Place:
        """Return what is known about a new worker of a pool."""
        taints = (self.pool_taints or {}).get(pool, ())
        return Place.planned(location if is_known(location) else "", pool, taints=taints)

    def new_places(self, nodes: Iterable[PlannedNode]) -> list[Place]:
        """Return a `Place` for each worker. Control planes have a taint, so they do not count."""
        workers = [node for node in nodes if node.role == ROLE_WORKER]
        return [self.new_place(node.pool, node.location) for node in workers]

    def project(self, timeout: float = LOOKUP_TIMEOUT) -> Project:
        return Project.of(self.run, self.cluster_name, timeout)

    def with_server(self, nodes: Sequence[PlannedNode]) -> list[PlannedNode]:
        """Return the nodes that have a server, or all of them if Hetzner is unreachable."""
        names = {node.name for node in nodes}
        with suppress(OxideError):
            names = self.project().with_server(names)
        return [node for node in nodes if node.name in names]

    def without_deleted(self, timeout: float) -> Self:
        """Drop the nodes without a server from `superseded` and `leaving`."""
        if not self.departing:
            return self
        existing = self.project(timeout).with_server({node.name for node in self.departing})
        superseded = tuple(node for node in self.superseded or () if node.name in existing)
        leaving = tuple(node for node in self.leaving or () if node.name in existing)
        return replace(self, superseded=superseded, leaving=leaving)


def new_nodes(olds: RosterProps, news: RosterProps) -> list[PlannedNode]:
    recorded = olds.names
    return [node for node in news.planned if is_known(node.name) and node.name not in recorded]
