"""Keeps a Ready pod behind each Service that has replicas, also if it has no PDB."""

import time
from collections.abc import Collection, Iterable, Sequence
from datetime import datetime, timedelta
from functools import cached_property
from typing import Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import evict_pod
from oxide_components.clients.kubernetes.kube_object import label_selector
from oxide_components.clients.kubernetes.pod_status import is_failing, keeps_crashing
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.services import Service
from oxide_components.clients.kubernetes.volumes import PersistentVolumeClaim
from oxide_components.cluster.scheduling.forecast import Drain
from oxide_components.errors import listed

_RETRY_TIME: Final = 60.0
"""Seconds in which the kubelet tries several times to pull an image or start a container."""

_LONGEST_START: Final = timedelta(minutes=2)

_LONGEST_PENDING: Final = timedelta(minutes=15)
"""Covers a pod that stays Pending until a rebooted node is back."""


class ServicePods:
    """A Service is exposed if the drain evicts a Ready pod, and none stays on a serving node."""

    def __init__(
        self,
        api: KubernetesApi,
        services: list[Service],
        leaving: Sequence[Pod],
        drain: Drain,
    ) -> None:
        self._api = api
        self._services = [service for service in services if any(map(service.selects, leaving))]
        self._leaving = {pod.uid: pod for pod in leaving}
        self._fits_no_peer = drain.has_no_other_node
        self._exposed: dict[Service, list[Pod]] = {}
        self._awaited: set[Service] = set()
        self._first_failures: dict[str, float] = {}
        """When each pod was first seen failing, by its UID."""
        self.evicted: list[Pod] = []

    def move_spare_pods(self, nodes: Collection[str]) -> str | None:
        """Name the exposed Services that may soon have a Ready pod on another of the `nodes`."""
        self._exposed = self._exposed_among(self._replicated, nodes)
        self._awaited &= self._exposed.keys()
        # A pod that is not Ready can use up a PDB, or become Ready here during the wait.
        self._evict_spare([pod for pod in self._leaving.values() if not pod.is_ready])
        for service, pods in self._exposed.items():
            if _share_a_disk(self._api, pods):
                continue
            is_held = self._evict_spare(pods)
            has_spare = is_held or any(map(service.selects, self.evicted))
            others = [pod for pod in pods if pod.uid not in self._leaving]
            is_complete = not is_held and len(pods) >= self._replicated[service]
            failing = [pod for pod in others if self._keeps_failing(pod)]
            if is_complete and others and failing == others:
                self._awaited.discard(service)
            elif has_spare or any(_is_coming(pod, self._api.now()) for pod in others):
                self._awaited.add(service)
        return _no_successor_reason(self._awaited)

    def outage_reason(self) -> str | None:
        """Name the exposed Services for which no wait can help."""
        return _no_successor_reason(self._exposed.keys() - self._awaited)

    def evict_last_local_pods(self, nodes: Collection[str]) -> str | None:
        """Evict the pods that an exclusion would cut off, and those for which a PDB may wait."""
        local = [service for service in self._services if service.has_balancer and service.is_local]
        exposed = self._exposed_among(local, nodes)
        held = []
        for pod in list(self._leaving.values()) if exposed else ():
            is_last = any(service.selects(pod) for service in exposed)
            # The pods of other `Local` Services get requests until the exclusion.
            may_go = is_last or not any(service.selects(pod) for service in local)
            if may_go and not self._evict(pod) and is_last:
                held.append(pod.qualified_name)
        return f"pod {listed(held)} keeps the node in all load balancers" if held else None

    @cached_property
    def _replicated(self) -> dict[Service, int]:
        """Count once: after an eviction, a Service for a primary can briefly have two pods."""
        counts = {service: len(replicas_of(self._api, service)) for service in self._services}
        return {service: count for service, count in counts.items() if count > 1}

    def _keeps_failing(self, pod: Pod) -> bool:
        """The replacement of a pod that is leaving may work."""
        is_leaving = pod.is_terminating or any(pod.uid == other.uid for other in self.evicted)
        if is_leaving or not is_failing(pod):
            return False
        now = time.monotonic()
        first_failure = self._first_failures.setdefault(pod.uid, now)
        return keeps_crashing(pod) or now - first_failure >= _RETRY_TIME

    def _exposed_among(
        self, services: Iterable[Service], nodes: Collection[str]
    ) -> dict[Service, list[Pod]]:
        exposed = {}
        for service in services:
            pods = replicas_of(self._api, service)
            serving = [pod for pod in pods if pod.is_ready]
            staying = [pod.node_name for pod in serving if pod.uid not in self._leaving]
            if len(staying) < len(serving) and set(staying).isdisjoint(nodes):
                exposed[service] = pods
        return exposed

    def _evict_spare(self, pods: list[Pod]) -> bool:
        """Return whether a PDB holds a pod that could go."""
        is_held = False
        for pod in pods:
            # Each eviction changes which of the other pods are spare.
            if self._is_spare(pod) and not self._evict(pod):
                is_held = True
        return is_held

    def _is_spare(self, pod: Pod) -> bool:
        if pod.uid not in self._leaving or self._fits_no_peer(pod):
            return False
        serving = ({pod.uid for pod in pods if pod.is_ready} for pods in self._exposed.values())
        return all(uids & self._leaving.keys() != {pod.uid} for uids in serving)

    def _evict(self, pod: Pod) -> bool:
        if is_accepted := evict_pod(self._api, pod) is None:
            self.evicted.append(self._leaving.pop(pod.uid))
        return is_accepted


def replicas_of(api: KubernetesApi, service: Service) -> list[Pod]:
    """Return one pod for each replica, also a Pending one, which the EndpointSlices omit."""
    return [
        pod
        for pod in api.all(Pod, service.namespace, labels=label_selector(service.selector))
        # A StatefulSet, and an operator that reuses names, waits until the old pod is gone.
        if not (pod.is_finished or (pod.is_terminating and pod.has_owner("ReplicaSet")))
    ]


def _is_coming(pod: Pod, now: datetime) -> bool:
    """Return whether the replica is Ready, terminating or starting, and not long broken."""
    limit = _LONGEST_PENDING if pod.phase == "Pending" else _LONGEST_START
    return pod.is_ready or pod.is_terminating or now - pod.readiness_changed_at < limit


def _no_successor_reason(services: Iterable[Service]) -> str | None:
    names = listed(sorted(service.qualified_name for service in services))
    return f"Service {names} has no Ready pod on another node" if names else None


def _share_a_disk(api: KubernetesApi, pods: Sequence[Pod]) -> bool:
    """Return whether the pods can only move together, because one node mounts their PVC."""
    for shared in set.intersection(*(pod.claims for pod in pods)):
        namespace, name = shared.split("/")
        claim = api.get(PersistentVolumeClaim, name, namespace)
        if claim and not any(mode.endswith("Many") for mode in claim.access_modes):
            return True
    return False
