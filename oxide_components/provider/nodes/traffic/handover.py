"""
The waits that protect a cordoned node's traffic before its pods are evicted.

They never fail an update: after a timeout or a failed request, the drain continues with a warning.
They record nothing, so the next run decides again from what it sees.
"""

import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.drain import pods_to_move
from oxide_components.clients.kubernetes.objects import KubeNode
from oxide_components.clients.kubernetes.scheduling import Pod
from oxide_components.clients.kubernetes.services import Service, list_services
from oxide_components.common.process.progress import WaitTimeoutError, log_warning, wait_until
from oxide_components.provider.nodes.inputs import DrainInputs
from oxide_components.provider.run_data.cluster_data import ClusterData

from .pods import ServicePods, last_pods
from .targets import Targets

TAKEOVER_TIMEOUT: Final = 120.0
"""Seconds for a pod to start, and again for a health check. Hetzner's default one takes 45."""

REMOVAL_TIMEOUT: Final = 60.0
"""Seconds for the cloud controller to remove a target."""

_PAGE: Final = "docs/upgrades.md#keeping-applications-available"


@dataclass
class _Drains(ClusterData):
    """Keeps two parallel drains from relying on each other's pods and targets."""

    nodes: set[str] = field(default_factory=set)
    """The nodes that have handed over their traffic. An entry holds while its node is cordoned."""
    lock: threading.Lock = field(default_factory=threading.Lock)


class TrafficHandover:
    """Until `await_takeover` has found a working node with a peer, no method waits."""

    def __init__(self, api: KubernetesApi, cluster: DrainInputs, name: str) -> None:
        self._api = api
        self._cluster = cluster
        self._name = name
        self._drains = _Drains.of(cluster)
        self._services: list[Service] = []
        self._targets: Targets | None = None

    def await_takeover(self, stays: Callable[[Pod], bool]) -> None:
        """Wait until other nodes serve. `stays` selects the pods that do not move to them."""
        try:
            node = self._api.node(self._name)
            if node is None or not _is_working(node) or not self._peers():
                return
            self._services = list_services(self._api)
            if node.is_balancer_target:
                self._targets = Targets(self._api, self._cluster, node, self._services)
            movable = pods_to_move(self._api, self._name, comes_back=True, stays=stays)
            pods = ServicePods(self._api, self._name, self._services, movable)
            awaited = f"other nodes to take over from {self._name}"
            if not self._wait(awaited, TAKEOVER_TIMEOUT, partial(self._move_pods, pods)):
                pods.give_up()
            self._wait(awaited, TAKEOVER_TIMEOUT, partial(self._hand_over, pods))
        except ApiUnavailableError as error:
            self._warn(error)
        self._drains.nodes.add(self._name)

    def last_local_pods(self) -> set[str]:
        """Name the pods whose load balancer has no serving target without this node."""
        local = [service for service in self._services if service.has_balancer and service.is_local]
        with suppress(ApiUnavailableError):
            return {pod for service in local for pod in last_pods(self._api, self._name, service)}
        return set()

    def await_target_removal(self) -> None:
        if self._targets:
            awaited = f"{self._name} to leave its load balancers"
            self._wait(awaited, REMOVAL_TIMEOUT, self._targets.still_target_reason)

    def _move_pods(self, pods: ServicePods) -> str | None:
        return pods.move_first_pods({peer.name for peer in self._peers()})

    def _hand_over(self, pods: ServicePods) -> str | None:
        with self._drains.lock:
            # Check the pods again, because the drain of a peer may have begun.
            reason = self._move_pods(pods)
            if reason is None and self._targets:
                reason = self._targets.last_target_reason(self._peers())
            if reason is None:
                self._drains.nodes.add(self._name)
            return reason

    def _peers(self) -> list[KubeNode]:
        """Return the other nodes that serve, including cordoned ones whose drain has not begun."""
        return [
            node
            for node in self._api.list_nodes()
            if node.name != self._name
            and node.is_ready
            and not (node.is_cordoned and node.name in self._drains.nodes)
        ]

    def _wait(self, awaited: str, timeout: float, reason: Callable[[], str | None]) -> bool:
        """Return False after a timeout."""
        timeout = min(timeout, self._cluster.drain_timeout)
        try:
            wait_until(awaited, self._cluster.urn, timeout, reason, silence=(ApiUnavailableError,))
        except WaitTimeoutError as error:
            self._warn(error)
            return False
        return True

    def _warn(self, error: Exception) -> None:
        text = f"Requests may fail while {self._name} is drained: {error}. See {_PAGE}"
        log_warning(self._cluster.urn, text)


def _is_working(node: KubeNode) -> bool:
    return node.is_ready and node.no_network_reason is None
