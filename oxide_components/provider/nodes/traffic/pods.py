"""Keeps a Ready pod behind each Service that has replicas, also if it has no PDB."""

from collections.abc import Collection, Sequence

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import pods_on
from oxide_components.clients.kubernetes.objects import claims_of, qualified_name
from oxide_components.clients.kubernetes.scheduling import Pod
from oxide_components.clients.kubernetes.services import (
    Service,
    is_serving,
    is_starting,
    is_terminating,
    node_of,
)
from oxide_components.common.process.progress import stop_if_interrupted
from oxide_components.errors import listed


class ServicePods:
    """`movable` are the pods that the node's drain evicts, and that can start elsewhere."""

    def __init__(
        self, api: KubernetesApi, node: str, services: Sequence[Service], movable: Sequence[Pod]
    ) -> None:
        self._api = api
        self._node = node
        self._services = [service for service in services if any(map(service.selects, movable))]
        self._movable = set(map(qualified_name, movable))
        self._evicted: list[Pod] = []

    def move_first_pods(self, peers: Collection[str]) -> str | None:
        """
        Evict one pod of each Service that has several Ready pods here, and none on the `peers`.

        Return why the other pods have to wait, or None if they can follow.
        """
        reasons = [self._move_first_pod(service, peers) for service in self._services]
        return listed([reason for reason in reasons if reason]) or None

    def give_up(self) -> None:
        self._services = []

    def _move_first_pod(self, service: Service, peers: Collection[str]) -> str | None:
        pods = service.pods(self._api)
        serving = [pod for pod in pods if is_serving(pod)]
        here = [pod for pod in serving if self._is_movable(pod)]
        if not here or any(node_of(pod) in peers for pod in serving):
            return None
        if _disks(self._api, set.intersection(*map(claims_of, pods))):
            # The pods can only move together.
            return None
        reason = f"Service {service.name} has no Ready pod on another node"
        if any(map(service.selects, self._evicted)):
            return reason
        if len(here) > 1:
            refusal = self._evict_one(here)
            return f"{reason} ({refusal.rstrip('.')})" if refusal else reason
        return reason if any(self._is_on_its_way(pod, peers) for pod in pods) else None

    def _is_movable(self, pod: Pod) -> bool:
        # A StatefulSet's new pod has the name of the evicted one.
        return node_of(pod) == self._node and qualified_name(pod) in self._movable

    def _evict_one(self, pods: Sequence[Pod]) -> str | None:
        """Try each pod, because a PDB may cover only some. Return the last refusal if all stay."""
        refusal = None
        for pod in pods:
            stop_if_interrupted(f"evicting pod {qualified_name(pod)}")
            refusal = self._api.evict(pod["metadata"]["namespace"], pod["metadata"]["name"])
            if refusal is None:
                self._evicted.append(pod)
                break
        return refusal

    def _is_on_its_way(self, pod: Pod, peers: Collection[str]) -> bool:
        """Return whether the pod or its replacement may soon be Ready on a peer."""
        if node_of(pod) in ("", *peers):
            return is_starting(pod, self._api.now())
        if is_terminating(pod):
            # Other controllers create the replacement at once.
            owners = pod["metadata"].get("ownerReferences") or ()
            return any(owner["kind"] == "StatefulSet" for owner in owners)
        # Another drain is about to evict it.
        return node_of(pod) != self._node and is_serving(pod)


def last_pods(api: KubernetesApi, node: str, service: Service) -> list[str]:
    """Name the Ready pods of a Service if all are on this node, and other users of their disks."""
    serving = [pod for pod in service.pods(api) if is_serving(pod)]
    if {node_of(pod) for pod in serving} != {node}:
        return []
    disks = _disks(api, {claim for pod in serving for claim in claims_of(pod)})
    sharing = [pod for pod in pods_on(api, node) if disks & claims_of(pod)]
    return [qualified_name(pod) for pod in (*serving, *sharing)]


def _disks(api: KubernetesApi, claims: set[tuple[str, str]]) -> set[tuple[str, str]]:
    """Select the PVCs that only one node can mount at a time."""
    disks = set()
    for namespace, name in claims:
        claim = api.call("GET", f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}")
        if claim and not any(mode.endswith("Many") for mode in claim["spec"]["accessModes"]):
            disks.add((namespace, name))
    return disks
