"""
The waits that protect a cordoned node's traffic before its pods are evicted.

They never fail an update: after a timeout or a failed request, the drain continues with a warning.
They record nothing, so the next run decides again from what it sees.
"""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.drain import pods_to_move
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.services import Service
from oxide_components.cluster.nodes.inputs import DrainInputs
from oxide_components.cluster.run_data.cluster_data import ClusterData
from oxide_components.cluster.scheduling.forecast import Drain
from oxide_components.common.process.progress import WaitTimeoutError, log_warning, wait_until

from .pods import ServicePods
from .targets import Targets

TAKEOVER_TIMEOUT: Final = 230.0
"""Seconds for all waits before the exclusion: a pod's start, and a health check of 45 seconds."""

STEP_TIMEOUT: Final = 60.0
"""Seconds for a PDB to release a last pod, and for the cloud controller to remove a target."""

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
        self._deadline = time.monotonic() + TAKEOVER_TIMEOUT
        self.pods = ServicePods(api, [], [], Drain())
        self._serving_nodes: set[str] = set()
        self._targets: Targets | None = None

    def await_takeover(self, stays: Callable[[Pod], bool], drain: Drain) -> None:
        """Wait until other nodes serve. `stays` selects the pods that the drain does not evict."""
        try:
            node = self._api.node(self._name)
            if node is None or not node.is_ready or node.no_network_reason or not self._peers():
                return
            services = self._api.all(Service)
            if node.is_balancer_target:
                self._targets = Targets(self._api, self._cluster, node, services)
            leaving = pods_to_move(self._api, self._name, comes_back=True, stays=stays)
            self.pods = ServicePods(self._api, services, leaving, drain)
            awaited = f"other nodes to take over from {self._name}"
            self._wait(awaited, TAKEOVER_TIMEOUT, self._hand_over)
        except ApiUnavailableError as error:
            self._warn(error)
        if reason := self.pods.outage_reason():
            self._warn(reason)
        self._drains.nodes.add(self._name)

    def evict_last_local_pods(self) -> bool:
        """Return whether the node's exclusion from the load balancers would now cut off no pod."""
        if not self._targets:
            return True
        timeout = min(STEP_TIMEOUT, self._deadline - time.monotonic())
        reason = partial(self.pods.evict_last_local_pods, self._serving_nodes)
        if timeout < 1:
            return self._try_once(reason)
        return self._wait(f"the last pods to leave {self._name}", timeout, reason)

    def await_target_removal(self) -> None:
        if self._targets:
            awaited = f"{self._name} to leave its load balancers"
            self._wait(awaited, STEP_TIMEOUT, self._targets.still_target_reason)

    def _hand_over(self) -> str | None:
        with self._drains.lock:
            peers = self._peers()
            self._serving_nodes = {self._name, *(peer.name for peer in peers)}
            reasons = [self.pods.move_spare_pods(self._serving_nodes)]
            if self._targets:
                reasons.append(self._targets.last_target_reason(peers))
            if not any(reasons):
                self._drains.nodes.add(self._name)
            return "; ".join(filter(None, reasons)) or None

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

    def _try_once(self, reason: Callable[[], str | None]) -> bool:
        try:
            obstacle = reason()
        except ApiUnavailableError as error:
            obstacle = str(error)
        if obstacle:
            self._warn(obstacle)
        return not obstacle

    def _warn(self, error: Exception | str) -> None:
        text = f"Requests may fail while {self._name} is drained: {error}. See {_PAGE}"
        log_warning(self._cluster.urn, text)
