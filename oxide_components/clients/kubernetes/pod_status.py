"""Interpret the status of a pod: where it runs, and why it is not Ready."""

import re
from datetime import datetime
from textwrap import shorten
from typing import Final

from .containers import FAILED_PULLS, ContainerStatus
from .pods import Pod
from .scheduling import HOST, demands, selector_terms

SETTLING_TIME: Final = 20.0
"""Seconds that a pod without a readiness probe must run. It is Ready just before each crash."""

RECOVERY_TIME: Final = 60.0
"""Seconds that a pod must stay Ready after a crash."""

_HOPELESS_RESTARTS: Final = 3

_PREAMBLE: Final = re.compile(r"^.*?(nodes are available|is forbidden|denied (the )?request): ")


def target_node(pod: Pod) -> str:
    """Return the node of the pod, which a DaemonSet chooses before scheduling. Otherwise ""."""
    if pod.node_name or not pod.has_owner("DaemonSet"):
        return pod.node_name
    requirements = demands(selector_terms(pod)[0])
    return next(str(entry["values"][0]) for entry in requirements if entry["key"] == HOST)


def needs_own_node(pod: Pod) -> bool:
    """Return whether a host port or an anti-affinity keeps it away from the other replicas."""
    has_host_port = any(container.has_host_port for container in pod.containers)
    return has_host_port or bool(pod.required_anti_affinity)


def changed_at(pod: Pod) -> datetime:
    """Return when the pod was created, or when it should have terminated."""
    return pod.grace_period_end or pod.created_at


def is_working(pod: Pod, now: datetime) -> bool:
    if not pod.is_ready:
        return False
    ready_for = (now - pod.readiness_changed_at).total_seconds()
    if any(container.has_crashed for container in _suspects(pod)):
        return ready_for >= RECOVERY_TIME
    has_probe = any(container.has_readiness_probe for container in pod.containers)
    return has_probe or ready_for >= SETTLING_TIME


def cannot_pull(pod: Pod) -> bool:
    return state_of(pod) in FAILED_PULLS


def is_failing(pod: Pod) -> bool:
    """Return whether a container has exited, or cannot be started."""
    return any(container.is_down for container in _suspects(pod))


def keeps_crashing(pod: Pod) -> bool:
    down = (container for container in _suspects(pod) if container.is_down)
    return any(container.restart_count >= _HOPELESS_RESTARTS for container in down)


def failure_of(pod: Pod) -> str | None:
    """Return the failure of a pod that is not working, or None if it may only be slow."""
    if pod.is_finished:
        return f"{pod.reason or pod.phase}: {pod.message}".rstrip(":. ")
    failures = (container.failure for container in _suspects(pod))
    return pod.scheduling_failure or next(filter(None, failures), None)


def flag_error_of(pod: Pod) -> str | None:
    return next(filter(None, (container.flag_error for container in _suspects(pod))), None)


def state_of(pod: Pod) -> str:
    if pod.is_terminating:
        return "Terminating"
    if pod.is_ready:
        return "has just started"
    reasons = (container.waiting.reason for container in _suspects(pod) if container.waiting)
    return next(filter(None, reasons), "not Ready")


def inspection_command(pod: Pod) -> str:
    """Return the command that shows the log, or the events if no suspect container has run."""
    suspects = _suspects(pod)
    if suspects and suspects[0].has_log and not pod.is_finished:
        return f"kubectl -n {pod.namespace} logs {pod.name} -c {suspects[0].name}"
    return f"kubectl -n {pod.namespace} describe pod {pod.name}"


def headline(cause: str) -> str:
    """Return the most telling words of a failure. Pulumi shows about 30 characters of a status."""
    return shorten(_PREAMBLE.sub("", cause), 60, placeholder=" ...")


def _suspects(pod: Pod) -> list[ContainerStatus]:
    """Return the containers that are not ready or have restarted, failing ones first."""
    suspects = [container for container in pod.init_container_statuses if not container.is_ready]
    suspects += [
        container
        for container in pod.container_statuses
        if container.restart_count or not container.is_ready
    ]
    return sorted(suspects, key=lambda container: container.failure is None)
