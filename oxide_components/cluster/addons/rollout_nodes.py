"""The nodes as a rollout sees them: which ones it has lost, and which ones excuse a pod."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.pod_status import (
    cannot_pull,
    changed_at,
    failure_of,
    needs_own_node,
    target_node,
)
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.scheduling import Place, selector_terms
from oxide_components.clients.kubernetes.workload_pods import (
    Pods,
)
from oxide_components.clients.kubernetes.workloads import Workload
from oxide_components.errors import listed

GRACE_PERIOD: Final = 60.0
"""Seconds that a pod is waited for on a node that is cordoned, skipped or still booting."""

HEARTBEAT_INTERVAL: Final = timedelta(seconds=10)

_SUSPICION_PERIOD: Final = timedelta(minutes=15)
"""A node that outlives the start of a pod by this long has failed for another reason."""


@dataclass(frozen=True, kw_only=True)
class Nodes:
    registered: Mapping[str, KubeNode]
    heartbeats: Mapping[str, datetime]
    desired: Collection[str]
    skipped: Collection[str]
    are_updated: bool
    """Whether this run's changes, such as removed taints, have reached the nodes."""
    lack_pull_settings: Callable[[], bool]
    """Whether one of these changes, such as a registry mirror, may let them pull an image."""

    def is_in_service(self, name: str) -> bool:
        node = self.registered.get(name)
        return bool(node and node.is_ready and not node.is_cordoned and name not in self.skipped)

    def is_down(self, name: str) -> bool:
        node = self.registered.get(name)
        return node is not None and not (node.is_ready or node.awaits_cni)

    def is_lost(self, name: str, pod: Pod, pods: Pods) -> bool:
        """Return whether a node has stopped being Ready during the rollout of a pod."""
        node = self.registered.get(name)
        if node is None or name in self.skipped or not (failed_at := node.not_ready_since):
            return False
        if heartbeat := self.heartbeats.get(name):
            # Kubernetes notices an outage only after most of a minute.
            failed_at = min(failed_at, heartbeat + HEARTBEAT_INTERVAL)
        start = pods.template.applied_at or changed_at(pod)
        if node.awaits_cni and node.is_newer_than(start):
            return False
        # A pod that was evicted or created after the outage cannot have caused it.
        is_later = (changed_at(pod) - failed_at).total_seconds() > GRACE_PERIOD
        last_change = start if is_later else changed_at(pod)
        return start <= failed_at <= last_change + _SUSPICION_PERIOD


def exemption(workload: Workload, pod: Pod, pods: Pods, nodes: Nodes) -> str | None:
    """Return why the pod is not waited for, or None."""
    if not (name := target_node(pod)):
        has_stopped_all = workload.stops_pods_first and not pods.working
        return _lack_of_nodes(pod, pods, nodes) if failure_of(pod) and not has_stopped_all else None
    if nodes.is_down(name):
        return None if nodes.is_lost(name, pod, pods) else "the node is down"
    if cannot_pull(pod) and not nodes.are_updated and nodes.lack_pull_settings():
        return "its image may need the new machine config"
    if nodes.is_in_service(name) or nodes.is_lost(name, pod, pods):
        return None
    return _out_of_service(nodes.registered[name], pod, pods, nodes)


def _out_of_service(node: KubeNode, pod: Pod, pods: Pods, nodes: Nodes) -> str | None:
    # In a new cluster, no better node can show that the template works.
    has_better_node = any(map(nodes.is_in_service, nodes.registered))
    is_young = (pods.listed_at - changed_at(pod)).total_seconds() < GRACE_PERIOD
    if not (pods.working or has_better_node) or (is_young and not pod.is_finished):
        return None
    if node.name in nodes.skipped:
        return "rollout.skipNodes lists the node"
    # A cordoned node still runs workloads, and after its update nothing else can repair the pod.
    is_beyond_repair = nodes.are_updated and node.is_ready and node.name in nodes.desired
    if failure_of(pod) and (is_beyond_repair or not pods.working):
        return None
    return "the node is cordoned" if node.is_cordoned else "the node is not Ready"


def _lack_of_nodes(pod: Pod, pods: Pods, nodes: Nodes) -> str | None:
    """Return why nodes, and not the pod's template, keep it from being scheduled."""
    terms = selector_terms(pod)
    places = map(Place.of, nodes.registered.values())
    selected = [place for place in places if not terms or place.suits(terms)]
    tolerated = [place for place in selected if place.is_tolerated_by(pod)]
    if not (tolerated or nodes.are_updated):
        return "no node accepts it yet"
    absent = [place.name for place in tolerated if place.problem_for(pod)]
    absent += [name for name in nodes.desired if name not in nodes.registered]
    occupied = pods.nodes if needs_own_node(pod) else set()
    free = {place.name for place in tolerated} - {*absent, *occupied}
    if not selected or (free and not pods.working):
        return None
    if any(nodes.is_lost(name, pod, pods) for name in absent):
        return None
    if absent:
        return f"cannot be scheduled without {listed(absent)}"
    return "there are fewer nodes than replicas" if pods.working and not free else None
