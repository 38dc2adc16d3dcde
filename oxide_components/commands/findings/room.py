"""Finds the pods that the scheduler rejects."""

from collections import defaultdict
from collections.abc import Sequence

from oxide_components.clients.kubernetes.drain import active_pods, unschedulable_pods
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.cluster.scheduling.advice import rejection_fix
from oxide_components.cluster.scheduling.destinations import Destinations
from oxide_components.cluster.scheduling.forecast import Forecast
from oxide_components.commands.survey.cluster import THOROUGH_TIMEOUT, Survey, Topic
from oxide_components.commands.survey.deadlines import TimedApi
from oxide_components.errors import OxideError, listed

from .finding import Finding, Severity


def room_findings(survey: Survey) -> list[Finding]:
    """Return one finding for the pods that have the same controller and reason."""
    if not survey.ready_api_servers:
        return []
    kubeconfig = survey.cluster.outputs["kubeconfig"]
    api = TimedApi(kubeconfig, 3 * THOROUGH_TIMEOUT, survey.ready_api_servers)
    rejected = defaultdict[tuple[str, str | None], list[Pod]](list)
    try:
        for pod in unschedulable_pods(api):
            # A PVC that gets no volume has a finding of its own.
            if not (pod.is_expendable or pod.awaits_volume):
                rejected[pod.controller_uid, pod.scheduling_failure].append(pod)
        if not rejected:
            return []
        others = active_pods(api)
        destinations = Forecast(api).destinations()
    except OxideError as error:
        survey.unknown.setdefault(Topic.API, f"pending pods: {error}")
        return []
    scheduled = {pod.controller_uid for pod in others if pod.node_name}
    return [
        _finding(
            survey, pods, destinations, is_down=bool(controller) and controller not in scheduled
        )
        for (controller, _), pods in rejected.items()
    ]


def _finding(
    survey: Survey, pods: Sequence[Pod], destinations: Destinations, *, is_down: bool
) -> Finding:
    pod, *others = pods
    also = f" or {listed([other.qualified_name for other in others])}" if others else ""
    problem = f"no node accepts it{also} ({pod.scheduling_failure})"
    if is_down:
        problem += ", and no other replica runs"
    step = rejection_fix(pod)
    is_autoscaled = destinations.verdict(pod).can_get_new_node and not pod.lacks_claim
    if is_autoscaled:
        step = f"unless the autoscaler is adding a node, {step}"
    may_wait = not is_down or is_autoscaled or pod.has_owner("Job")
    severity = Severity.WARNING if may_wait else Severity.PROBLEM
    finding = Finding(f"pod {pod.qualified_name}", problem, step, severity)
    return finding.as_consequence(when=bool(survey.changing_nodes))
