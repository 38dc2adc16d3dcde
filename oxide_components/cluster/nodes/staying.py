"""The nodes that a cluster keeps in this run, whether or not they have a Node object."""

from collections.abc import Sequence

from hcloud.servers import BoundServer

from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts.naming import LABEL_INDEX, LABEL_POOL, LABEL_ROLE
from oxide_components.common.facts.nodes import PlannedNode

from . import journal
from .servers import Servers


def staying_nodes(cluster: ClusterAccess) -> Sequence[PlannedNode]:
    """
    Return the nodes that exist both before and after this run.

    If the run skips `Roster`, ask Hetzner, and raise if that fails. The result then includes nodes
    whose removal has not begun, and misses nodes without a server.
    """
    staying = Handovers.of(cluster).staying()
    if staying is not None:
        return staying
    servers = Servers(cluster).by_node()
    return [_node_of(name, server) for name, server in servers.items() if _stays(server)]


def are_staying_known(cluster: ClusterAccess) -> bool:
    """Return whether a preview can call `staying_nodes` without a long wait."""
    return Handovers.of(cluster).staying() is not None or Servers(cluster).are_known()


def _stays(server: BoundServer) -> bool:
    entry = journal.entry_of(server)
    is_removed = entry is not None and entry.action == journal.Do.REMOVE
    # Autoscaled and temporary servers have no index.
    has_index = server.labels.get(LABEL_INDEX, "").isdigit()
    return has_index and not is_removed and server.status != "deleting"


def _node_of(name: str, server: BoundServer) -> PlannedNode:
    return PlannedNode(
        name=name,
        role=server.labels.get(LABEL_ROLE, ""),
        pool=server.labels.get(LABEL_POOL, ""),
        index=int(server.labels[LABEL_INDEX]),
        location=server.location.name,
    )
