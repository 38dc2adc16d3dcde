"""The properties of the `Roster` resource."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Self

from oxide_components.engine.properties import is_known, record
from oxide_components.errors import OxideError
from oxide_components.facts.nodes import PlannedNode
from oxide_components.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.hetzner.project import Project
from oxide_components.nodes.inputs import ChangeInputs


@record
class RosterProps(ChangeInputs):
    """
    The desired nodes of a cluster, or of one `WorkerPool` that is declared separately from its
    cluster.
    """

    nodes: Sequence[PlannedNode] = ()
    """All nodes of all pools."""
    taken_pools: Sequence[str] = ()
    """
    For a `WorkerPool` that is declared separately from its cluster: the names of the cluster's own
    pools, which this pool must not reuse.
    """
    subnet_id: str | None = None
    """
    ID of the workers' subnet. Set only for a `WorkerPool` that is declared separately from its
    cluster, to check that the pool's Hetzner token can access the cluster's network.
    """
    autoscaled_pools: Sequence[str] = ()
    """Names of the cluster's autoscaled pools."""
    superseded: Sequence[PlannedNode] | None = None
    """
    Workers that are no longer desired, but whose removal is deferred because new workers replace
    them. The `ReplacedWorkers` resource removes them once the new workers are Ready.
    """
    leaving: Sequence[PlannedNode] | None = None
    """Nodes whose removal has started or finished. Their servers are deleted at the end of a
    successful run, and until then the user can add them back.
    """
    wanted: str = ""
    """A hash of the nodes' desired state, so that a change to any node updates this resource."""
    pending: bool | None = None
    """Output: whether a control plane may still be down, so that later runs have to check."""

    @property
    def planned(self) -> Sequence[PlannedNode]:
        """All desired nodes. Empty if they are unknown in a preview."""
        return self.nodes if is_known(self.nodes) else ()

    @property
    def names(self) -> set[str]:
        return {node.name for node in self.planned}

    @property
    def departing(self) -> list[PlannedNode]:
        """
        The nodes in `superseded` and `leaving`: an earlier run has removed them or scheduled their
        removal, but their servers may still exist.
        """
        return [*(self.superseded or ()), *(self.leaving or ())]

    def project(self, timeout: float = LOOKUP_TIMEOUT) -> Project:
        return Project.of(self.run, self.cluster_name, timeout)

    def with_server(self, nodes: Sequence[PlannedNode]) -> list[PlannedNode]:
        """
        Return those of `nodes` that have a server at Hetzner. If Hetzner is unreachable, return all
        of `nodes`.
        """
        names = {node.name for node in nodes}
        with suppress(OxideError):
            names = self.project().with_server(names)
        return [node for node in nodes if node.name in names]

    def without_deleted(self, timeout: float) -> Self:
        """
        Return a copy in which `superseded` and `leaving` list only nodes that still have a server.
        """
        if not self.departing:
            return self
        there = self.project(timeout).with_server({node.name for node in self.departing})
        superseded, leaving = (
            tuple(node for node in nodes or () if node.name in there)
            for nodes in (self.superseded, self.leaving)
        )
        return replace(self, superseded=superseded, leaving=leaving)


def new_nodes(olds: RosterProps, news: RosterProps) -> list[PlannedNode]:
    recorded = olds.names
    return [node for node in news.planned if is_known(node.name) and node.name not in recorded]
