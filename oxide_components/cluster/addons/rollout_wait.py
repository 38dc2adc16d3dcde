"""Wait for the rollout of workloads, and explain why it does not finish."""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from math import inf
from typing import Final

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.pod_status import (
    RECOVERY_TIME,
    flag_error_of,
    headline,
    target_node,
)
from oxide_components.clients.kubernetes.workload_pods import (
    current_template,
    last_warning,
    pods_of,
)
from oxide_components.clients.kubernetes.workloads import Workload
from oxide_components.common.process.progress import wait_until
from oxide_components.errors import OxideError, listed

from .rollout_advice import failure_advice, summary
from .rollout_nodes import Nodes
from .rollout_status import Obstacle, State, obstacles

ADDON_TIMEOUT: Final = 900
"""Seconds that an add-on's rollout may make no progress, as during an image pull."""

FAILURE_TIMEOUT: Final = 300
"""Seconds that pods may keep failing while no other pod starts, which they might need."""

_CONTROLLER_DELAY: Final = 5.0
"""Seconds for the controllers to replace more pods, before a rollout counts as held up."""


@dataclass(kw_only=True)
class RolloutWait:
    api: KubernetesApi
    workloads: Sequence[Workload]
    seen: Mapping[str, str]
    """The `Workload.version` that needs no wait, by UID."""
    read_nodes: Callable[[], Nodes]
    desired_nodes: Sequence[str]
    cilium_timeout: int

    remaining: list[Obstacle] = field(init=False, default_factory=list)
    """The obstacles of the last poll. After a successful wait, all are exempt."""
    _most_working: int = field(init=False, default=0)
    _progressed_at: float = field(init=False, default=0)
    _awaited_at: float = field(init=False, default=0)
    _hopeful_at: float = field(init=False, default=0)
    """When a pod was last starting, or none was failing."""

    def wait(self, urn: str | None) -> None:
        self._progressed_at = self._awaited_at = self._hopeful_at = time.monotonic()
        try:
            wait_until("pods", urn, inf, self._reason, interval=1, headline=self._headline)
        except OxideError as error:
            advice = failure_advice(self._awaited, self.desired_nodes)
            raise OxideError(f"{error}. {advice}") from None

    def _headline(self) -> str:
        return headline(self._awaited[0].cause) if self._awaited else ""

    @property
    def _awaited(self) -> list[Obstacle]:
        return [obstacle for obstacle in self.remaining if obstacle.state != State.EXEMPT]

    def _reason(self) -> str | None:
        try:
            self._poll()
        except ApiUnavailableError as error:
            self._check_deadlines(f"the Kubernetes API does not respond: {error}")
            return "the Kubernetes API does not respond"
        now = time.monotonic()
        if not self._awaited:
            is_over = not self.remaining or now >= self._awaited_at + _CONTROLLER_DELAY
            return None if is_over else summary(self.remaining)
        self._check_flags()
        self._awaited_at = now
        states = {obstacle.state for obstacle in self._awaited}
        if State.STARTING in states or State.FAILING not in states:
            self._hopeful_at = now
        reason = summary([entry for entry in self._awaited if entry.state == min(states)])
        self._check_deadlines(reason)
        return reason

    def _poll(self) -> None:
        nodes = self.read_nodes()
        reloaded = (self.api.get(type(old), old.name, old.namespace) for old in self.workloads)
        self.workloads = list(filter(None, reloaded))
        remaining = []
        working = 0
        for workload in self.workloads:
            if not workload.is_observed:
                text = f"kube-controller-manager has not seen the change of {workload}"
                remaining.append(Obstacle(State.QUEUED, workload, text))
                continue
            template = current_template(self.api, workload)
            if workload.version != self.seen.get(workload.uid) or not template.is_numbered:
                pods = pods_of(self.api, workload, template, nodes.registered)
                working += pods.working
                own = _in_order(obstacles(workload, pods, nodes))
                # One request for events is enough, because the pods of a workload are alike.
                remaining += [*map(self._explained, own[:1]), *own[1:]]
        self.remaining = _in_order(remaining)
        if working > self._most_working:
            self._most_working = working
            self._progressed_at = time.monotonic()

    def _explained(self, obstacle: Obstacle) -> Obstacle:
        uid = obstacle.events_of
        if uid and (warning := last_warning(self.api, obstacle.workload.namespace, uid)):
            text = f"{obstacle.text} ({warning})"
            return replace(obstacle, state=State.FAILING, text=text, cause=warning)
        return obstacle

    def _check_flags(self) -> None:
        """Fail at once if the autoscaler rejects its flags, because no restart can succeed."""
        for obstacle in self._awaited:
            pod = obstacle.pod
            # An old pod may have the flags that this update reverts.
            if not pod or pod.is_terminating or pod.is_finished:
                continue
            if error := flag_error_of(pod):
                raise OxideError(
                    f"autoscaling has stopped, because pod {pod.name} rejects "
                    f"autoscaler.extraArgs: {error}"
                )

    def _check_deadlines(self, reason: str) -> None:
        now = time.monotonic()
        has_cilium = any(obstacle.workload.addon == "cilium" for obstacle in self._awaited)
        timeout = self.cilium_timeout if has_cilium else ADDON_TIMEOUT
        failure_timeout = min(FAILURE_TIMEOUT, self.cilium_timeout)
        deadline = min(self._progressed_at + timeout, self._hopeful_at + failure_timeout)
        if self._awaited and all(entry.pod and entry.pod.is_ready for entry in self._awaited):
            # These pods may only need to stay Ready for a while.
            deadline += RECOVERY_TIME
        if now >= deadline:
            stalled = [obstacle.workload for obstacle in self._awaited] or self.workloads
            names = listed(sorted({workload.addon for workload in stalled}))
            seconds = now - self._progressed_at
            raise OxideError(f"the rollout of {names} has stalled for {seconds:.0f} s: {reason}")


def _in_order(remaining: Sequence[Obstacle]) -> list[Obstacle]:
    """Put causes first. Other pods cannot be scheduled while a pod that serves nodes fails."""
    return sorted(
        remaining, key=lambda entry: (entry.state, not (entry.pod and target_node(entry.pod)))
    )
