"""Decide what a workload's rollout still waits for, and what only an absent node holds up."""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.pod_status import (
    failure_of,
    is_working,
    state_of,
    target_node,
)
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.workload_pods import (
    Pods,
)
from oxide_components.clients.kubernetes.workloads import Workload
from oxide_components.errors import listed

from .rollout_nodes import HEARTBEAT_INTERVAL, Nodes, exemption

AGENTS: Final = "DaemonSet cilium"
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
    pod: Pod | None = None
    events_of: str = ""
    """The UID of the object whose events may have the cause."""
    cause: str = ""
    """The failure alone, without the names in `text`."""
    down_node: KubeNode | None = None
    is_held_up: bool = False
    """Whether the controller keeps this old pod because of the pods on other nodes."""


def obstacles(workload: Workload, pods: Pods, nodes: Nodes) -> list[Obstacle]:
    """Return nothing if all pods of the workload have its current template, and work."""
    unfinished = [
        pod
        for pod in pods.current
        if not is_working(pod, pods.listed_at) or nodes.is_down(target_node(pod))
    ]
    unfinished += [pod for pod in pods.outdated if pod.is_terminating or pod.is_finished]
    remaining = [_obstacle(workload, pod, pods, nodes) for pod in unfinished]
    exempt_pods = [entry.pod for entry in remaining if entry.pod and entry.state == State.EXEMPT]
    stuck = sum(_holds_rollout(workload, pod) for pod in exempt_pods)
    remaining += _remaining_pods(workload, pods, is_stuck=stuck >= workload.pods_at_once)
    if str(workload) == AGENTS:
        remaining += _missing_agents(workload, pods, nodes)
        if not workload.is_new and all(entry.state == State.EXEMPT for entry in remaining):
            remaining += _unconfirmed_agents(workload, pods, nodes)
    return remaining


def _obstacle(workload: Workload, pod: Pod, pods: Pods, nodes: Nodes) -> Obstacle:
    title = _title(pod)
    name = target_node(pod)
    is_down = nodes.is_down(name) and name not in nodes.skipped
    node = nodes.registered[name] if is_down else None
    if reason := exemption(workload, pod, pods, nodes):
        return Obstacle(State.EXEMPT, workload, f"{title}: {reason}", pod, down_node=node)
    if node:
        text = f"{title}: the node went down during this change"
        return Obstacle(State.FAILING, workload, text, pod, cause="node NotReady", down_node=node)
    if (failure := failure_of(pod)) and not pod.is_terminating:
        return Obstacle(State.FAILING, workload, f"{title}: {failure}", pod, cause=failure)
    text = f"{title}: {state_of(pod)}"
    return Obstacle(State.STARTING, workload, text, pod, events_of=pod.uid)


def _holds_rollout(workload: Workload, pod: Pod) -> bool:
    return not (pod.is_terminating and workload.kind == "Deployment")


def _remaining_pods(workload: Workload, pods: Pods, *, is_stuck: bool) -> Iterator[Obstacle]:
    """Yield the pods that the controller has yet to replace or create."""
    old_pods = [pod for pod in pods.outdated if not (pod.is_terminating or pod.is_finished)]
    for pod in old_pods:
        text = f"{_title(pod)}: not replaced yet"
        if workload.strategy in _MANUAL_STRATEGIES:
            yield Obstacle(State.EXEMPT, workload, f"{text} (the rollout is {workload.strategy})")
        elif is_stuck:
            yield Obstacle(State.EXEMPT, workload, text, pod, is_held_up=True)
        else:
            yield Obstacle(State.QUEUED, workload, text, events_of=pods.template.creator)
    count = sum(_holds_rollout(workload, pod) for pod in (*pods.current, *pods.outdated))
    if count < workload.desired:
        text = f"{workload} has {count} of {workload.desired} pods"
        yield Obstacle(State.QUEUED, workload, text, events_of=pods.template.creator)


def _missing_agents(workload: Workload, pods: Pods, nodes: Nodes) -> Iterator[Obstacle]:
    """A DaemonSet is complete without the nodes that it excludes, but each node needs Cilium."""
    covered = pods.nodes
    missed = [name for name in nodes.desired if nodes.is_in_service(name) and name not in covered]
    if len(covered) >= workload.desired and (missed or not covered):
        text = f"{workload} has no pod on {listed(missed) or 'any node'}"
        if missed:
            text += ": check its selector and tolerations"
            yield Obstacle(State.FAILING, workload, text, cause=f"no agent on {missed[0]}")
        else:
            yield Obstacle(State.QUEUED, workload, text)


def _unconfirmed_agents(workload: Workload, pods: Pods, nodes: Nodes) -> Iterator[Obstacle]:
    """If an agent cuts off its node, both stay Ready for most of a minute. Await a heartbeat."""
    agents = [pod for pod in pods.current if pod.is_ready and not nodes.is_down(pod.node_name)]
    agents = [pod for pod in agents if pod.node_name not in nodes.skipped]
    if not agents:
        return
    due = max(pod.readiness_changed_at for pod in agents) + HEARTBEAT_INTERVAL
    for pod in agents:
        if nodes.heartbeats.get(pod.node_name, due) < due:
            text = f"{_title(pod)}: the node has not reported since the change"
            yield Obstacle(State.STARTING, workload, text, pod)


def _title(pod: Pod) -> str:
    node = target_node(pod)
    return f"pod {pod.name} on {node}" if node else f"pod {pod.name}"
