"""Preview checks and warnings for a node that will be repaired or restarted."""

from oxide_components.engine.progress import log_warning
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError
from oxide_components.kubernetes.api import LOOK_UP_TIMEOUT, KubernetesApi
from oxide_components.kubernetes.objects import KubeNode
from oxide_components.kubernetes.places import Answer, Change, placement
from oxide_components.kubernetes.scheduling import CORDON
from oxide_components.nodes.conditions import warn_of_conditions

from .inputs import NodeInputs


def foresee_repair(node: NodeInputs, *, is_pending: bool) -> bool:
    """
    In a preview, check whether the node is down after a failed change in an earlier run.

    If so, warn that the node will be updated first, and return True.
    """
    run = node.run.cluster(node.cluster_name)
    if not (node.kubeconfig and is_known(node.kubeconfig)) or run.is_api_silent:
        return False
    try:
        found = KubernetesApi(node.kubeconfig, LOOK_UP_TIMEOUT).node(node.node_name)
    except OxideError:
        run.is_api_silent = True
        return False
    if found and (found.is_ready or not (is_pending or found.change)):
        return False
    log_warning(
        node.urn,
        f"{node.node_name} is down and will be updated first, without a drain. If its Talos API "
        "does not answer, its server is reset. If the reset does not help, its server is rebuilt, "
        "which erases the disk. A node with local volumes is not rebuilt",
    )
    return True


def foresee_restart(node: NodeInputs) -> None:
    """
    In a preview, report pods that cannot be moved off a node that will restart, because all other
    nodes that could run them are unavailable.

    Usually this logs a warning, because the update may repair or uncordon the unavailable nodes
    first. It raises an error if these nodes are in `rollout.skipNodes` or were cordoned by a user,
    because Oxide does not return such nodes to service.
    """
    run = node.run.cluster(node.cluster_name)
    if not (node.kubeconfig and is_known(node.kubeconfig)) or run.is_api_silent:
        return
    try:
        api = KubernetesApi(node.kubeconfig, LOOK_UP_TIMEOUT)
        found = placement(api, [node.node_name], Change(staying=run.staying), comes_back=True)
        warn_of_conditions(api, node)
        if not (reason := found.not_now_reason()):
            return
        others = {other.name: other for other in api.list_nodes()}
    except OxideError:
        # Skip the check. The update repeats it before it cordons the node.
        run.is_api_silent = True
        return
    lasting = {*node.skip_nodes}
    lasting |= {
        name for name, one in others.items() if one.is_cordoned and not one.has_cordon_annotation
    }
    pods = found.pods(Answer.NOT_NOW)
    if any(pod.blocked_by.keys() <= lasting for pod in pods):
        raise OxideError(f"{node.node_name} cannot be drained. {reason}")
    returning = {
        name for name, one in others.items() if one.is_cordoned_by_oxide or _was_uncordoned(one)
    }
    if any(returning.isdisjoint(pod.blocked_by) for pod in pods):
        log_warning(node.urn, f"The drain of {node.node_name} will wait. {reason}")


def _was_uncordoned(node: KubeNode) -> bool:
    """
    Return whether the node was uncordoned so recently that Kubernetes has not yet removed its
    `node.kubernetes.io/unschedulable` taint.
    """
    has_taint = any(taint["key"] == CORDON["key"] for taint in node.taints)
    return has_taint and node.is_ready and not node.is_cordoned
