"""Have the cloud controller initialize each node, so that the node can run pods."""

from collections.abc import Mapping, Sequence, Set
from dataclasses import field

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.nodes import KubeNode, not_ready_reason
from oxide_components.clients.kubernetes.pod_status import cannot_pull, failure_of, headline
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.stale_nodes import (
    delete_with_pods,
    is_stale,
    stale_node_fix,
)
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.access import ClusterAccess
from oxide_components.common.process.progress import log_info, log_warning, wait_until
from oxide_components.engine.properties import record

UNINITIALISED = "node.cloudprovider.kubernetes.io/uninitialized"
"""The taint that a node has until the cloud controller has initialized it."""

TIMEOUT = 300.0
"""
Seconds to wait for the cloud controller to initialize one node. The timeout is long because the
controller's own pod may have to be rescheduled first.
"""

_CONTROLLER = "app.kubernetes.io/name=hcloud-cloud-controller-manager"

# Not `kubectl logs`: it fails while a kubelet waits for a signed serving certificate.
_READ_ITS_LOG = (
    "; find the container hcloud-cloud-controller-manager with `talosctl -n NODE containers "
    "--namespace cri` on each node, and read its log with `talosctl -n NODE logs --namespace cri "
    "ID`. A restored cluster can have an old Hetzner token. In that case, continue with "
    "docs/restore.md#after-a-restore, whose last step replaces the token"
)


@record
class CloudNodesProps(ClusterAccess):
    """
    The properties of the `CloudNodes` resource: the names of the nodes that the cloud controller
    has to initialize, and access to their cluster.
    """

    nodes: Sequence[str]
    server_ids: Mapping[str, str] = field(default_factory=dict)
    addresses: Mapping[str, str] = field(default_factory=dict)
    """The private IP address of each node."""
    restores: int | None = None
    """Changes after a restore, whose snapshot can be older than the cloud controller."""


def initialize_nodes(props: CloudNodesProps, with_new_server: Set[str]) -> None:
    api = KubernetesApi(props.kubeconfig)
    for name in props.nodes:
        node = api.node(name)
        has_old_id = name in props.server_ids and is_stale(node, props.server_ids[name])
        # The Node is missing if an earlier run was interrupted after it had deleted it.
        if name in with_new_server and (has_old_id or node is None):
            _register_again(api, props, name)
            node = api.node(name)
        elif has_old_id:
            # The preview has announced no change of this node, so leave its pods running.
            fix = stale_node_fix(name, props.addresses[name])
            log_warning(props.urn, f"{name} has the provider ID of an earlier server; {fix}")
        if node and (node.has_taint(UNINITIALISED) or not node.provider_id):
            _initialize(api, node, props.urn)


def _register_again(api: KubernetesApi, props: CloudNodesProps, name: str) -> None:
    log_info(props.urn, f"{name}: replacing the Node object of its previous server")
    delete_with_pods(api, name)
    with Talosctl(props.talosconfig) as talosctl:
        machine = TalosNode(talosctl, name, props.addresses[name], props.control_planes)
        # A kubelet creates its Node object only at startup.
        machine.run_once("service", "kubelet", "restart")
    wait_until(
        f"node {name} to register again",
        props.urn,
        TIMEOUT,
        lambda: not_ready_reason(api.node(name)),
        silence=(ApiUnavailableError,),
    )


def _initialize(api: KubernetesApi, node: KubeNode, urn: str | None) -> None:
    if not node.has_taint(UNINITIALISED):
        log_info(urn, f"{node.name}: asking the cloud controller to initialize the node")
        mark = {"key": UNINITIALISED, "value": "true", "effect": "NoSchedule"}
        # Send the resourceVersion, so that a concurrent change is not overwritten.
        version = {"resourceVersion": node.resource_version}
        api.patch_node(node.name, {"metadata": version, "spec": {"taints": [*node.taints, mark]}})
    pod: Pod | None = None

    def reason() -> str | None:
        nonlocal pod
        if (text := _reason(api, node.name)) is None:
            return None
        pods = api.all(Pod, "kube-system", labels=_CONTROLLER)
        pod = next(filter(_is_failing, pods), None)
        return f"{text}; pod {pod.name}: {failure_of(pod)}" if pod else text

    def hint() -> str:
        if pod and cannot_pull(pod):
            return ". Correct the image or add a registry mirror, then run `pulumi up`"
        return _READ_ITS_LOG

    wait_until(
        f"node {node.name} to be initialized by the cloud controller",
        urn,
        TIMEOUT,
        reason,
        hint=hint,
        silence=(ApiUnavailableError,),
        headline=lambda: headline(str(failure_of(pod))) if pod else "",
    )


def _is_failing(pod: Pod) -> bool:
    return bool(failure_of(pod)) and not (pod.is_ready or pod.is_finished or pod.is_terminating)


def _reason(api: KubernetesApi, name: str) -> str | None:
    if (node := api.node(name)) is None:
        return None
    if node.has_taint(UNINITIALISED):
        return f"it has the taint {UNINITIALISED}"
    return None if node.provider_id else "it has no provider id"
