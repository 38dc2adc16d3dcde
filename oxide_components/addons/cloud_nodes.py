"""Wait until the cloud controller has initialized each node, so that the node can run pods."""

from collections.abc import Sequence
from functools import partial

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import log_info, wait_until
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.engine.resource import Resource
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.objects import KubeNode

UNINITIALISED = "node.cloudprovider.kubernetes.io/uninitialized"
"""The taint that a node has until the cloud controller has initialized it."""

TIMEOUT = 300.0
"""
Seconds to wait for the cloud controller to initialize one node. The timeout is long because the
controller's own pod may have to be rescheduled first.
"""

# Not `kubectl logs`: it fails while a kubelet waits for a signed serving certificate.
_READ_ITS_LOG = (
    "; find the container hcloud-cloud-controller-manager with `talosctl containers -k`, and read "
    "its log with `talosctl -n NODE logs -k ID`"
)


@record
class CloudNodesProps(Properties):
    """
    The properties of the `CloudNodes` resource: the names of the nodes that the cloud controller
    has to initialize, and access to their cluster.
    """

    cluster_name: str
    nodes: Sequence[str]
    kubeconfig: Secret = ""

    @property
    def id(self) -> str:
        return self.cluster_name


class CloudNodesLifeCycle(LifeCycle[CloudNodesProps]):
    """
    Implements the `CloudNodes` resource, which makes sure that the cloud controller has initialized
    every node.

    The controller initializes only nodes with the `uninitialized` taint. Nodes that registered
    before the controller was enabled lack that taint, so this resource adds it to them, one node at
    a time. The controller can still initialize such a node, because Kubernetes allows a Node's
    provider ID to be set at any time while it is empty.
    """

    def diff(self, olds: CloudNodesProps, news: CloudNodesProps) -> bool:
        """Return whether the set of nodes has changed."""
        return {*olds.nodes} != {*news.nodes}

    def create(self, props: CloudNodesProps) -> CloudNodesProps:
        api = KubernetesApi(props.kubeconfig)
        for name in props.nodes:
            node = api.node(name)
            # Skip a node that has no Node object: Oxide's `Node` resource for it reports that.
            if node is None or (node.provider_id and not _tainted(node)):
                continue
            if not _tainted(node):
                log_info(props.urn, f"{name}: asking the cloud controller to initialize the node")
                mark = {"key": UNINITIALISED, "value": "true", "effect": "NoSchedule"}
                # Send the resourceVersion, so that a concurrent change is not overwritten.
                version, spec = (
                    {"resourceVersion": node.resource_version},
                    {"taints": [*node.taints, mark]},
                )
                api.patch_node(name, {"metadata": version, "spec": spec})
            wait_until(
                f"node {name} to be initialized by the cloud controller",
                props.urn,
                TIMEOUT,
                partial(_reason, api, name),
                hint=lambda: _READ_ITS_LOG,
                silence=(ApiUnavailableError,),
            )
        return props


class CloudNodes(Resource[CloudNodesProps], life_cycle=CloudNodesLifeCycle):
    """
    A Pulumi resource whose creation or update finishes once the cloud controller has initialized
    the given nodes.
    """


def _reason(api: KubernetesApi, name: str) -> str | None:
    if (node := api.node(name)) is None:
        return None
    if _tainted(node):
        return f"it has the taint {UNINITIALISED}"
    return None if node.provider_id else "it has no provider id"


def _tainted(node: KubeNode) -> bool:
    return any(taint["key"] == UNINITIALISED for taint in node.taints)
