"""Wait until the cloud controller has initialized each node, so that the node can run pods."""

from oxide_components.cluster.addons.cloud_controller import CloudNodesProps, initialize_nodes
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.resource import Resource


class CloudNodesLifeCycle(LifeCycle[CloudNodesProps]):
    """
    Implements the `CloudNodes` resource, which makes sure that the cloud controller has initialized
    every node.

    The controller initializes only nodes with the `uninitialized` taint. Nodes that registered
    before the controller was enabled lack that taint, so this resource adds it to them, one node at
    a time. The controller can still initialize such a node, because Kubernetes allows a Node's
    provider ID to be set at any time while it is empty. A Node that has kept the provider ID of
    its previous server is replaced.
    """

    def diff(self, olds: CloudNodesProps, news: CloudNodesProps) -> bool:
        """Return whether the nodes or their servers have changed, or etcd was restored."""
        if olds.restores != news.restores:
            return True
        return {*olds.nodes} != {*news.nodes} or olds.server_ids != news.server_ids

    def create(self, props: CloudNodesProps) -> CloudNodesProps:
        initialize_nodes(props, with_new_server=props.server_ids.keys())
        return props

    def update(self, olds: CloudNodesProps, news: CloudNodesProps) -> CloudNodesProps:
        changed = {name for name, _ in news.server_ids.items() - olds.server_ids.items()}
        # Earlier releases of Oxide recorded the nodes without their servers.
        unknown = {*olds.nodes} - olds.server_ids.keys()
        initialize_nodes(news, with_new_server=changed - unknown)
        return news


class CloudNodes(Resource[CloudNodesProps], life_cycle=CloudNodesLifeCycle):
    """
    A Pulumi resource whose creation or update finishes once the cloud controller has initialized
    the given nodes.
    """
