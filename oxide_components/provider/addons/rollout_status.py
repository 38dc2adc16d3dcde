"""Decide what a workload's rollout still waits for, and what only an absent node holds up."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from oxide_components.clients.kubernetes.objects import KubeNode
from oxide_components.clients.kubernetes.pod_status import PodStatus
from oxide_components.clients.kubernetes.scheduling import Place, selector_terms
from oxide_components.clients.kubernetes.workloads import Pods, Workload
from oxide_components.errors import listed

GRACE_PERIOD: Final = 60.0
"""Seconds that a pod is waited for on a node that is cordoned, skipped or still booting."""

_AGENTS: Final = "DaemonSet cilium"
_MANUAL_STRATEGIES: Final = ("OnDelete", "paused", "partitioned")


class State(IntEnum):
    """The kinds of obstacles, in the order in which messages list them."""

    FAILING = 1
    STARTING = 2
    QUEUED = 3
    EXEMPT = 4
    """The update does not wait for it."""


@dataclass(frozen=True)
class Obstacle:
    state: State
    workload: Workload
    text: str
    pod: PodStatus | None = None
    events_of: str = ""
    """The UID of the object whose events may have the cause."""


@dataclass(frozen=True, kw_only=True)
class Nodes:
    registered: Mapping[str, KubeNode]
    desired: Collection[str]
    skipped: Collection[str]
    are_updated: bool
    """Whether this run's changes, such as removed taints, have reached the nodes."""

    def is_in_service(self, name: str) -> bool:
        node = self.registered.get(name)
        return bool(node and node.is_ready and not node.is_cordoned and name not in self.skipped)


def obstacles(workload: Workload, pods: Pods, nodes: Nodes) -> Iterator[Obstacle]:
    """Yield nothing if all pods of the workload have its current template, and work."""
    unfinished = [pod for pod in pods.current if not pod.is_working]
    unfinished += [pod for pod in pods.outdated if pod.is_terminating]
    stuck = 0
    for pod in unfinished:
        if reason := _exemption(pod, pods, nodes):
            stuck += _holds_rollout(workload, pod)
            yield Obstacle(State.EXEMPT, workload, f"{_title(pod)}: {reason}")
        elif pod.failure and not pod.is_terminating:
            yield Obstacle(State.FAILING, workload, f"{_title(pod)}: {pod.failure}", pod)
        else:
            text = f"{_title(pod)}: {pod.state}"
            yield Obstacle(State.STARTING, workload, text, pod, pod.metadata["uid"])
    yield from _remaining_pods(workload, pods, is_stuck=stuck >= workload.pods_at_once)
    if str(workload) == _AGENTS:
        yield from _missing_agents(workload, pods, nodes)


def _holds_rollout(workload: Workload, pod: PodStatus) -> bool:
    ignores_terminating = (workload.kind, workload.strategy) == ("Deployment", "RollingUpdate")
    return not (pod.is_terminating and ignores_terminating)


def _remaining_pods(workload: Workload, pods: Pods, *, is_stuck: bool) -> Iterator[Obstacle]:
    """Yield the pods that the controller has yet to replace or create."""
    old_pods = [pod for pod in pods.outdated if not pod.is_terminating]
    for pod in old_pods:
        text = f"{_title(pod)}: not replaced yet"
        if workload.strategy in _MANUAL_STRATEGIES:
            yield Obstacle(State.EXEMPT, workload, f"{text} (the rollout is {workload.strategy})")
        elif is_stuck:
            yield Obstacle(State.EXEMPT, workload, text)
        else:
            yield Obstacle(State.QUEUED, workload, text, events_of=pods.creator)
    count = sum(_holds_rollout(workload, pod) for pod in (*pods.current, *pods.outdated))
    if count < workload.desired:
        text = f"{workload} has {count} of {workload.desired} pods"
        yield Obstacle(State.QUEUED, workload, text, events_of=pods.creator)


def _missing_agents(workload: Workload, pods: Pods, nodes: Nodes) -> Iterator[Obstacle]:
    """A DaemonSet is complete without the nodes that it excludes, but each node needs Cilium."""
    covered = pods.nodes
    missed = [name for name in nodes.desired if nodes.is_in_service(name) and name not in covered]
    if len(covered) >= workload.desired and (missed or not covered):
        text = f"{workload} has no pod on {listed(missed) or 'any node'}"
        if missed:
            yield Obstacle(State.FAILING, workload, f"{text}: check its selector and tolerations")
        else:
            yield Obstacle(State.QUEUED, workload, text)


def _exemption(pod: PodStatus, pods: Pods, nodes: Nodes) -> str | None:
    """Return why the pod is not waited for, or None."""
    if not pod.node:
        return _lack_of_nodes(pod, pods, nodes) if pod.failure else None
    node = nodes.registered[pod.node]
    if not (node.is_ready or node.awaits_cni):
        return "the node is down"
    if nodes.is_in_service(node.name) or pod.age < GRACE_PERIOD:
        return None
    if not pods.working:
        # The template may be at fault, and in a new cluster no better node can show that it is not.
        has_better_node = any(map(nodes.is_in_service, nodes.registered))
        if not has_better_node or (pod.failure and node.name not in nodes.skipped):
            return None
    if node.name in nodes.skipped:
        return "rollout.skipNodes lists the node"
    return "the node is cordoned" if node.is_cordoned else "the node is not Ready"


def _lack_of_nodes(pod: PodStatus, pods: Pods, nodes: Nodes) -> str | None:
    """Return why nodes, and not the pod's template, keep it from being scheduled."""
    terms = selector_terms(pod.raw)
    places = map(Place.of, nodes.registered.values())
    selected = [place for place in places if not terms or place.suits(terms)]
    tolerated = [place for place in selected if place.is_tolerated_by(pod.raw)]
    absent = [place.name for place in tolerated if place.problem_for(pod.raw)]
    absent += [name for name in nodes.desired if name not in nodes.registered]
    occupied = pods.nodes if pod.needs_own_node else set()
    free = {place.name for place in tolerated} - {*absent, *occupied}
    if not selected or (free and not pods.working):
        return None
    if absent:
        return f"cannot be scheduled without {listed(absent)}"
    if pods.working and not free:
        return "there are fewer nodes than replicas"
    if not (tolerated or nodes.are_updated):
        return "no node accepts it yet"
    return None


def _title(pod: PodStatus) -> str:
    return f"pod {pod.name} on {pod.node}" if pod.node else f"pod {pod.name}"
