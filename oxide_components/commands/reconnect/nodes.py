"""The steps of `--after-restore`, which bring the nodes in line with the restored objects."""

from collections.abc import Iterator
from typing import Final

from hcloud.servers import BoundServer

from oxide_components.clients.kubernetes.api import MERGE_PATCH, ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.objects import KubeNode, not_ready_reason
from oxide_components.clients.kubernetes.stale_nodes import (
    delete_pods_on,
    delete_with_pods,
    is_stale,
)
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.volumes.comparison import Comparison
from oxide_components.common.process.progress import (
    WaitTimeoutError,
    log_progress,
    stop_if_interrupted,
    wait_until,
)
from oxide_components.errors import listed

TIMEOUT: Final = 300.0
"""Seconds for the restarted kubelets to report. A new Node is Ready only once Cilium runs there."""

_APPS: Final = "/apis/apps/v1/namespaces/kube-system"
_CILIUM: Final = ("daemonsets/cilium", "deployments/cilium-operator")
_FIX: Final = "follow `oxide diagnose`, then run `oxide reconnect --after-restore` again"


def outdated_nodes(comparison: Comparison) -> list[str]:
    """Name the Nodes whose server no longer exists."""
    return [
        name for name, node in comparison.kubernetes.nodes.items() if _is_outdated(comparison, node)
    ]


def restart_nodes(api: KubernetesApi, talosctl: Talosctl, announced: Comparison) -> list[Finding]:
    """Delete outdated Nodes, and restart the kubelets and Cilium. Return what has failed."""
    comparison = announced.current(api)
    for name in sorted({*outdated_nodes(announced)} & {*outdated_nodes(comparison)}):
        stop_if_interrupted(f"deleting Node {name}")
        log_progress(None, f"deleting Node {name} and its pods, because its server is gone")
        delete_with_pods(api, name)
    failures = []
    reported_before = {}
    for name, server in _servers_to_restart(api, comparison):
        node = api.node(name)
        if node is None:
            # An earlier run may have stopped after it deleted the Node.
            delete_pods_on(api, name)
        machine = TalosNode(
            talosctl, name, _address(comparison, name, server), comparison.cluster.control_planes
        )
        log_progress(None, f"restarting the kubelet of {name}")
        try:
            machine.run_once("service", "kubelet", "restart")
            reported_before[name] = node.reported_at if node else None
        except TalosError as error:
            failures.append(Finding(name, f"its kubelet was not restarted: {error}", _FIX))
    _restart_cilium(api)
    try:
        wait_until(
            "the nodes",
            None,
            TIMEOUT,
            lambda: _silent_reason(api, reported_before),
            silence=(ApiUnavailableError,),
        )
    except WaitTimeoutError as error:
        failures.append(Finding("nodes", str(error), _FIX))
    return failures


def _is_outdated(comparison: Comparison, node: KubeNode) -> bool:
    if server := comparison.hetzner.nodes.get(node.name):
        return is_stale(node, server.id)
    if comparison.kubernetes.has_current_lease.get(node.name):
        return False
    servers = comparison.hetzner.servers.values()
    if node.provider_id:
        return all(is_stale(node, server.id) for server in servers)
    return all(server.name != node.name for server in servers)


def _servers_to_restart(
    api: KubernetesApi, comparison: Comparison
) -> Iterator[tuple[str, BoundServer]]:
    """A worker still runs pods that the snapshot lacks. A kubelet registers only at startup."""
    registered = {node.name for node in api.list_nodes()}
    control_planes = {endpoint.name for endpoint in comparison.cluster.control_planes}
    for name, server in comparison.hetzner.nodes.items():
        if server.status != "off" and name not in control_planes & registered:
            yield name, server


def _address(comparison: Comparison, name: str, server: BoundServer) -> str:
    linked = (link.ip for link in server.private_net if comparison.network.has_address(link.ip))
    recorded = (node.private_address for node in comparison.cluster.nodes if node.name == name)
    return str(next(linked, None) or next(recorded, name))


def _restart_cilium(api: KubernetesApi) -> None:
    stop_if_interrupted("restarting Cilium")
    log_progress(None, "restarting Cilium")
    annotations = {"kubectl.kubernetes.io/restartedAt": api.now().isoformat(timespec="seconds")}
    patch = {"spec": {"template": {"metadata": {"annotations": annotations}}}}
    for workload in _CILIUM:
        api.call("PATCH", f"{_APPS}/{workload}", patch, MERGE_PATCH)


def _silent_reason(api: KubernetesApi, reported_before: dict[str, str | None]) -> str | None:
    nodes = {node.name: node for node in api.list_nodes()}
    reasons = []
    for name, reported_at in reported_before.items():
        if reason := not_ready_reason(nodes.get(name)):
            reasons.append(f"{name} {reason}")
        elif reported_at and nodes[name].reported_at == reported_at:
            reasons.append(f"{name} has not reported since the restart")
    return listed(reasons, 3) or None
