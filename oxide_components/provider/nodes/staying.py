"""The nodes that a cluster keeps in this run, whether or not they have a Node object."""

from collections.abc import Sequence

from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.provider.cluster_access import ClusterAccess
from oxide_components.provider.run_data.handovers import Handovers


def staying_nodes(cluster: ClusterAccess) -> Sequence[PlannedNode]:
    staying = Handovers.of(cluster).staying()
    return () if staying is None else staying
