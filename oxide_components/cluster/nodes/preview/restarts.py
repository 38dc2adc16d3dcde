"""Preview checks and warnings for a node that will be repaired or restarted."""

from collections.abc import Callable, Collection

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import server_url
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.cluster.nodes.inputs import ChangeInputs, NodeInputs
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.cluster.nodes.staying import previewed_forecast
from oxide_components.cluster.nodes.user_conditions import warn_of_conditions
from oxide_components.cluster.nodes.view import NodeView, Power
from oxide_components.cluster.run_data.caches import Outages, Reported
from oxide_components.cluster.run_data.handovers import Handovers, PreviewedHealth
from oxide_components.cluster.scheduling import advice
from oxide_components.cluster.scheduling.destinations import Answer
from oxide_components.cluster.scheduling.forecast import Restart
from oxide_components.cluster.scheduling.refusals import LeftBehindError
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError

from .announcement import MAY_RESTART


def announce_repairs(cluster: ChangeInputs, names: Collection[str]) -> None:
    """Name, once in a run, the nodes that may restart although their settings are unchanged."""
    reported = Reported.of(cluster)
    if not (names := sorted({*names} - reported.repairs - {*cluster.skip_nodes})):
        return
    reported.repairs.update(names)
    if not Servers(cluster).are_known():
        return
    if (observation := _nodes_and_failing_apis(cluster)) is None:
        log_info(
            cluster.urn,
            "The preview cannot reach the Kubernetes API. The update may restart any node that it "
            "finds down or with an unfinished change",
        )
        return
    nodes, failing = observation
    servers = Servers(cluster).by_node()
    for name in names:
        node = NodeView(name=name, is_control_plane=False, serves_api=name not in failing)
        node = node.with_node(nodes.get(name))
        node = node.with_server(servers[name]) if name in servers else node
        health = PreviewedHealth(
            looks_down=node.looks_down, has_unfinished_change=node.has_unfinished_change
        )
        Handovers.of(cluster).record_previewed_health(name, health)
        if node.looks_down:
            log_warning(cluster.urn, _down_warning(node))
        elif node.has_unfinished_change:
            log_info(cluster.urn, f"{name} has an unfinished change, so {MAY_RESTART}")


def _down_warning(node: NodeView) -> str:
    effect = "it is updated first and may be restarted without a drain"
    if node.has_unfinished_change:
        return f"{node.name} is down, so {effect}"
    otherwise = "Otherwise it is left as it is"
    if node.power == Power.OFF:
        otherwise = (
            f"Otherwise it stays off; to start it, run `hcloud server poweron {node.server_id}`"
        )
    return f"{node.name} is down. If the update changes it or needs it, {effect}. {otherwise}"


def _nodes_and_failing_apis(cluster: ChangeInputs) -> tuple[dict[str, KubeNode], set[str]] | None:
    outages = Outages.of(cluster)
    if not (cluster.kubeconfig and is_known(cluster.kubeconfig)) or outages.is_kubernetes_silent:
        return None
    try:
        api = KubernetesApi(cluster.kubeconfig, QUICK_API_TIMEOUT)
        nodes = {node.name: node for node in api.list_nodes()}
    except OxideError:
        outages.is_kubernetes_silent = True
        return None
    endpoints = (endpoint for endpoint in cluster.control_planes if is_known(endpoint.address))
    return nodes, {
        endpoint.name
        for endpoint in endpoints
        if api.not_ready_reason(server_url(endpoint.address))
    }


def preview_restart(node: NodeInputs, config: str, stays: Callable[[Pod], bool]) -> Restart | None:
    """
    Warn of pods that fit only on nodes that are unavailable now.

    Raise if a user has skipped or cordoned these nodes, because no update returns them to service.
    Also raise if a pod would move away from its data, unless it `stays`. Return None if the cluster
    does not answer.
    """
    outages = Outages.of(node)
    if not (node.kubeconfig and is_known(node.kubeconfig)) or outages.is_kubernetes_silent:
        return None
    try:
        api = KubernetesApi(node.kubeconfig, QUICK_API_TIMEOUT)
        restart = previewed_forecast(api, node, config).restart(node.node_name)
        warn_of_conditions(api, node)
        reason = advice.unavailable_reason(restart)
        others = {other.name: other for other in api.list_nodes()} if reason else {}
    except OxideError:
        # Skip the check. The update repeats it before it cordons the node.
        outages.is_kubernetes_silent = True
        return None
    if separation := advice.separation_reason(restart, stays):
        raise LeftBehindError(separation)
    withheld = {*node.skip_nodes}
    withheld |= {
        name
        for name, other in others.items()
        if other.is_cordoned and not other.has_cordon_annotation
    }
    blockers = [move.verdict.blocked_by.keys() for move in restart.moves_with(Answer.NOT_NOW)]
    if any(names <= withheld for names in blockers):
        raise OxideError(f"{node.node_name} cannot be drained. {reason}")
    returning = {name for name, other in others.items() if other.is_cordoned_by_oxide}
    if any(map(returning.isdisjoint, blockers)):
        log_warning(node.urn, f"The drain of {node.node_name} will wait. {reason}")
    return restart
