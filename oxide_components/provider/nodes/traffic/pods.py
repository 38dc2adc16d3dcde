"""Keeps a Ready pod behind each Service that has replicas, also if it has no PDB."""

from collections.abc import Collection, Iterable, Sequence

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import evict_pod, uid_of
from oxide_components.clients.kubernetes.objects import claims_of, qualified_name
from oxide_components.clients.kubernetes.scheduling import Pod
from oxide_components.clients.kubernetes.services import Service, is_coming, is_serving, node_of
from oxide_components.errors import listed
from oxide_components.provider.nodes.rescheduling import Placement


class ServicePods:
    """A Service is exposed if the drain evicts a Ready pod, and none runs on the `peers`."""

    def __init__(
        self,
        api: KubernetesApi,
        services: Sequence[Service],
        leaving: Sequence[Pod],
        placement: Placement,
    ) -> None:
        self._api = api
        self._leaving = set(map(uid_of, leaving))
        self._fits_no_peer = placement.has_no_other_node
        services = [service for service in services if any(map(service.selects, leaving))]
        self._local = [service for service in services if service.has_balancer and service.is_local]
        # Count now: after an eviction, a Service that selects a role can briefly have two pods.
        self._replicated = [service for service in services if len(service.pods(api)) > 1]
        self._peers: Collection[str] = ()
        self._exposed: dict[Service, list[Pod]] = {}
        self._awaited: set[Service] = set()
        self.evicted: list[Pod] = []

    def evict_spare_pods(self, pods: Iterable[Pod]) -> list[str]:
        """Keep the last Ready pod of each exposed Service. Return the refusals."""
        # The generator sees each eviction before it selects the next pod.
        spare = (pod for pod in pods if not (self._fits_no_peer(pod) or self._is_last(pod)))
        return self._evict(spare)

    def move_spare_pods(self, peers: Collection[str]) -> str | None:
        """Name the exposed Services that may soon have a Ready pod on a peer."""
        self._peers = peers
        self._exposed = self._exposed_among(self._replicated)
        self._awaited &= self._exposed.keys()
        for service, pods in self._exposed.items():
            if _share_a_disk(self._api, pods):
                continue
            refusals = self.evict_spare_pods(pods)
            others = [pod for pod in pods if uid_of(pod) not in self._leaving]
            has_successor = any(is_coming(pod, self._api.now()) for pod in others)
            if refusals or has_successor or any(map(service.selects, self.evicted)):
                self._awaited.add(service)
        return _no_successor_reason(self._awaited)

    def outage_reason(self) -> str | None:
        """Name the exposed Services for which no wait can help."""
        return _no_successor_reason(self._exposed.keys() - self._awaited)

    def evict_last_local_pods(self) -> str | None:
        """Evict the pods that an exclusion would cut off, and name those that remain."""
        exposed = self._exposed_among(self._local)
        return listed(self._evict(pod for pods in exposed.values() for pod in pods)) or None

    def _exposed_among(self, services: Sequence[Service]) -> dict[Service, list[Pod]]:
        exposed = {}
        for service in services:
            pods = service.pods(self._api)
            serving = {uid_of(pod): node_of(pod) for pod in pods if is_serving(pod)}
            if self._leaving & serving.keys() and set(serving.values()).isdisjoint(self._peers):
                exposed[service] = pods
        return exposed

    def _is_last(self, pod: Pod) -> bool:
        serving = (set(map(uid_of, filter(is_serving, pods))) for pods in self._exposed.values())
        return any(uids & self._leaving == {uid_of(pod)} for uids in serving)

    def _evict(self, pods: Iterable[Pod]) -> list[str]:
        refusals = []
        for pod in pods:
            if uid_of(pod) not in self._leaving:
                continue
            if refusal := evict_pod(self._api, pod):
                refusals.append(f"pod {qualified_name(pod)} ({refusal})")
            else:
                self._leaving.remove(uid_of(pod))
                self.evicted.append(pod)
        return refusals


def _no_successor_reason(services: Iterable[Service]) -> str | None:
    names = listed(sorted(service.name for service in services))
    return f"Service {names} has no Ready pod on another node" if names else None


def _share_a_disk(api: KubernetesApi, pods: Sequence[Pod]) -> bool:
    """Return whether the pods can only move together, because one node mounts their PVC."""
    for namespace, name in set.intersection(*map(claims_of, pods)):
        claim = api.call("GET", f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}")
        if claim and not any(mode.endswith("Many") for mode in claim["spec"]["accessModes"]):
            return True
    return False
