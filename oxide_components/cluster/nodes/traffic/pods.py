"""Keeps a Ready pod behind each Service that has replicas, also if it has no PDB."""

import time
from collections.abc import Collection, Iterable, Sequence
from functools import cached_property
from typing import Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import evict_pod, uid_of
from oxide_components.clients.kubernetes.objects import claims_of, qualified_name
from oxide_components.clients.kubernetes.pod_status import PodStatus
from oxide_components.clients.kubernetes.scheduling import Pod
from oxide_components.clients.kubernetes.services import Service, is_coming, is_serving, node_of
from oxide_components.cluster.scheduling.forecast import Placement
from oxide_components.errors import listed

_RETRY_TIME: Final = 60.0
"""Seconds in which the kubelet tries several times to pull an image or start a container."""


class ServicePods:
    """A Service is exposed if the drain evicts a Ready pod, and none stays on a serving node."""

    def __init__(
        self,
        api: KubernetesApi,
        services: list[Service],
        leaving: Sequence[Pod],
        placement: Placement,
    ) -> None:
        self._api = api
        self._services = [service for service in services if any(map(service.selects, leaving))]
        self._leaving = {uid_of(pod): pod for pod in leaving}
        self._fits_no_peer = placement.has_no_other_node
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
        self._evict_spare([pod for pod in self._leaving.values() if not is_serving(pod)])
        for service, pods in self._exposed.items():
            if _share_a_disk(self._api, pods):
                continue
            is_held = self._evict_spare(pods)
            has_spare = is_held or any(map(service.selects, self.evicted))
            others = [pod for pod in pods if uid_of(pod) not in self._leaving]
            is_complete = not is_held and len(pods) >= self._replicated[service]
            failing = [pod for pod in others if self._keeps_failing(pod)]
            if is_complete and others and failing == others:
                self._awaited.discard(service)
            elif has_spare or any(is_coming(pod, self._api.now()) for pod in others):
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
                held.append(qualified_name(pod))
        return f"pod {listed(held)} keeps the node in all load balancers" if held else None

    @cached_property
    def _replicated(self) -> dict[Service, int]:
        """Count once: after an eviction, a Service for a primary can briefly have two pods."""
        counts = {service: len(service.pods(self._api)) for service in self._services}
        return {service: count for service, count in counts.items() if count > 1}

    def _keeps_failing(self, pod: Pod) -> bool:
        """The replacement of a pod that is leaving may work."""
        status = PodStatus(pod, self._api.now())
        is_leaving = status.is_terminating or uid_of(pod) in map(uid_of, self.evicted)
        if is_leaving or not status.is_failing:
            return False
        now = time.monotonic()
        first_failure = self._first_failures.setdefault(uid_of(pod), now)
        return status.keeps_crashing or now - first_failure >= _RETRY_TIME

    def _exposed_among(
        self, services: Iterable[Service], nodes: Collection[str]
    ) -> dict[Service, list[Pod]]:
        exposed = {}
        for service in services:
            pods = service.pods(self._api)
            serving = [pod for pod in pods if is_serving(pod)]
            staying = [node_of(pod) for pod in serving if uid_of(pod) not in self._leaving]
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
        if uid_of(pod) not in self._leaving or self._fits_no_peer(pod):
            return False
        serving = (set(map(uid_of, filter(is_serving, pods))) for pods in self._exposed.values())
        return all(uids & self._leaving.keys() != {uid_of(pod)} for uids in serving)

    def _evict(self, pod: Pod) -> bool:
        if is_accepted := evict_pod(self._api, pod) is None:
            self.evicted.append(self._leaving.pop(uid_of(pod)))
        return is_accepted


def _no_successor_reason(services: Iterable[Service]) -> str | None:
    names = listed(sorted(service.qualified_name for service in services))
    return f"Service {names} has no Ready pod on another node" if names else None


def _share_a_disk(api: KubernetesApi, pods: Sequence[Pod]) -> bool:
    """Return whether the pods can only move together, because one node mounts their PVC."""
    for namespace, name in set.intersection(*map(claims_of, pods)):
        claim = api.call("GET", f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}")
        if claim and not any(mode.endswith("Many") for mode in claim["spec"]["accessModes"]):
            return True
    return False
