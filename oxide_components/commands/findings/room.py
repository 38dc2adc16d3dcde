"""Finds the pods that no node has room for."""

from collections import defaultdict

from oxide_components.clients.kubernetes.capacity import active_pods, is_expendable
from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.clients.kubernetes.pod_status import scheduling_failure
from oxide_components.clients.kubernetes.scheduling import Pod
from oxide_components.clients.kubernetes.services import node_of
from oxide_components.clients.kubernetes.unschedulable import (
    controller_of,
    lacks_resources,
    unschedulable_pods,
)
from oxide_components.commands.survey.cluster import THOROUGH_TIMEOUT, Survey, Topic
from oxide_components.commands.survey.deadlines import TimedApi
from oxide_components.errors import OxideError

from .finding import Finding, Severity


def room_findings(survey: Survey) -> list[Finding]:
    """Return one finding for each controller with such pods."""
    if not survey.ready_api_servers:
        return []
    kubeconfig = survey.cluster.outputs["kubeconfig"]
    api = TimedApi(kubeconfig, 3 * THOROUGH_TIMEOUT, survey.ready_api_servers)
    waiting = defaultdict[str, list[Pod]](list)
    try:
        for pod in filter(lacks_resources, unschedulable_pods(api)):
            if controller_of(pod) and not is_expendable(pod):
                waiting[controller_of(pod)].append(pod)
        others = active_pods(api) if waiting else []
    except OxideError as error:
        survey.unknown.setdefault(Topic.API, f"pending pods: {error}")
        return []
    scheduled = {controller_of(pod) for pod in others if node_of(pod)}
    return [
        _finding(survey, pods[0], has_replica=controller in scheduled)
        for controller, pods in waiting.items()
    ]


def _finding(survey: Survey, pod: Pod, *, has_replica: bool) -> Finding:
    problem = f"no node has room for it ({scheduling_failure(pod)})"
    if not has_replica:
        problem += ", and no other replica runs"
    step = "add a worker, or lower the requests or replicas of some pods"
    is_autoscaled = bool(survey.cluster.inputs("AutoscaledPool"))
    if is_autoscaled:
        step = f"unless the autoscaler is adding a node, {step}"
    is_job = any(owner["kind"] == "Job" for owner in pod["metadata"]["ownerReferences"])
    may_wait = has_replica or is_autoscaled or is_job
    severity = Severity.WARNING if may_wait else Severity.PROBLEM
    finding = Finding(f"pod {qualified_name(pod)}", problem, step, severity)
    return finding.as_consequence(when=bool(survey.changing_nodes))
