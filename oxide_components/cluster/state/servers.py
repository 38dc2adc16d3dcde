"""
How the state names a cluster's servers.

A server's ID is that of its hcloud resource. Its node's name follows from its labels, because users
can rename servers. `cluster/hetzner/ownership.by_node` finds these IDs at Hetzner.
"""

from oxide_components.common.facts.naming import node_name

from .records import NodeRecord, ServerRecord
from .state import State


def server_ids(state: State, cluster: str) -> dict[str, str]:
    """Return the IDs of a cluster's servers by node name, including those of removed nodes."""
    servers = state.of(ServerRecord, cluster=cluster)
    return {node_name(server.hetzner_name, server.labels): server.id for server in servers}


def last_known_server_ids(state: State) -> dict[str, str]:
    """Like `server_ids` for all clusters, and with the servers that only their `Node` records."""
    servers = state.of(ServerRecord)
    # The program's own servers have no node labels.
    ids = {name: server.id for server in servers if (name := node_name("", server.labels))}
    for node in state.of(NodeRecord):
        # An interrupted run may have replaced the server without updating the `Node`.
        server = state.get(node.server_urn)
        if node.node_name:
            ids[node.node_name] = server.id if server else node.server_id
    return ids
