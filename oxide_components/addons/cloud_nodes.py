"""Nodes that the cloud controller has initialised: it knows their servers, and they take pods."""

from collections.abc import Sequence
from functools import partial

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import log_info, wait_until
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.engine.resource import Resource
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.kubernetes.objects import KubeNode

UNINITIALISED = "node.cloudprovider.kubernetes.io/uninitialized"
"""Taint of a node that waits for the cloud controller."""

TIMEOUT = 300.0
"""Seconds that the controller may take for one node: its own pod may have to move first."""


@record
class CloudNodesProps(Properties):
    """Nodes that the cloud controller has to know."""

    cluster_name: str
    nodes: Sequence[str]
    kubeconfig: Secret = ""

    @property
    def id(self) -> str:
        return self.cluster_name


class CloudNodesLifeCycle(LifeCycle[CloudNodesProps]):
    """
    Makes sure that the controller has initialised every node.

    Nodes that registered before there was a controller are marked as new, one after the other: Kubernetes lets a node get its
    provider id once, at any time.
    """

    def diff(self, olds: CloudNodesProps, news: CloudNodesProps) -> bool:
        """Other nodes have to be looked at."""
        return {*olds.nodes} != {*news.nodes}

    def create(self, props: CloudNodesProps) -> CloudNodesProps:
        api = KubernetesApi(props.kubeconfig)
        for name in props.nodes:
            node = api.node(name)
            # The resource Node reports a missing node.
            if node is None or (node.provider_id and not _tainted(node)):
                continue
            if not _tainted(node):
                log_info(props.urn, f"{name}: the cloud controller gets to know its server")
                mark = {"key": UNINITIALISED, "value": "true", "effect": "NoSchedule"}
                # A change that was made meanwhile is not overwritten.
                version, spec = {"resourceVersion": node.version}, {"taints": [*node.taints, mark]}
                api.patch_node(name, {"metadata": version, "spec": spec})
            wait_until(
                f"node {name} to be initialized by the cloud controller "
                "(kubectl -n kube-system logs deployment/hcloud-cloud-controller-manager)",
                props.urn,
                TIMEOUT,
                partial(_reason, api, name),
                silence=(ApiUnavailableError,),
            )
        return props


class CloudNodes(Resource[CloudNodesProps], life_cycle=CloudNodesLifeCycle):
    """Exists once the cloud controller has initialised these nodes."""


def _reason(api: KubernetesApi, name: str) -> str | None:
    if (node := api.node(name)) is None:
        return None
    if _tainted(node):
        return f"it carries the taint {UNINITIALISED}"
    return None if node.provider_id else "it has no provider id"


def _tainted(node: KubeNode) -> bool:
    return any(taint["key"] == UNINITIALISED for taint in node.taints)
