"""Reads which nodes are healthy targets of the load balancers of Services."""

import threading
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Final

from hcloud.load_balancers import BoundLoadBalancer

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.services import Service
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.nodes.inputs import DrainInputs
from oxide_components.cluster.run_data.cluster_data import ClusterData
from oxide_components.common.facts.hetzner_limits import BALANCER_NAME, SERVICE_LABEL
from oxide_components.common.process.progress import log_warning
from oxide_components.errors import OxideError, listed

from .pods import replicas_of

_NODE_SELECTOR: Final = "load-balancer.hetzner.cloud/node-selector"

_LISTING_SECONDS: Final = 5.0
"""All drains of a run together then use at most a fifth of Hetzner's 3,600 requests per hour."""

_OUTAGE_SECONDS: Final = 20.0
"""While requests fail, a wait that has begun uses its last listing for this long."""


@dataclass
class _Listing(ClusterData):
    balancers: Sequence[BoundLoadBalancer] = ()
    expires_at: float = -inf
    lock: threading.Lock = field(default_factory=threading.Lock)

    def current(self, cluster: DrainInputs) -> Sequence[BoundLoadBalancer]:
        with self.lock:
            if time.monotonic() >= self.expires_at:
                project = Project.for_preview(cluster.run, cluster.cluster_name)
                self.balancers = project.all("load balancer", SERVICE_LABEL)
                self.expires_at = time.monotonic() + _LISTING_SECONDS
            return self.balancers


class Targets:
    """One node's part in the load balancers. Without any, Hetzner gets no request."""

    def __init__(
        self, api: KubernetesApi, cluster: DrainInputs, node: KubeNode, services: Sequence[Service]
    ) -> None:
        self._api = api
        self._cluster = cluster
        self._node = node
        self._services = [service for service in services if service.has_balancer]
        self._listing: Sequence[BoundLoadBalancer] = ()
        self._listed_at = -inf

    def last_target_reason(self, peers: Sequence[KubeNode]) -> str | None:
        """Name the load balancers that only this node serves, although one of the `peers` could."""
        names = [
            service.qualified_name
            for service, balancer in self._balancers()
            if self._awaits_successor(service, balancer, peers)
        ]
        if not names:
            return None
        return f"it is the only healthy target of the load balancer of Service {listed(names)}"

    def still_target_reason(self) -> str | None:
        """Name the load balancers that still use this node, although they have other targets."""
        names = []
        for service, balancer in self._balancers():
            healthy = {target for target, ports in _healthy_ports(balancer).items() if ports}
            if healthy > {self._node.provider_id}:
                names.append(service.qualified_name)
        if not names:
            return None
        return f"the cloud controller has not removed it for Service {listed(names)}"

    def _awaits_successor(
        self, service: Service, balancer: BoundLoadBalancer, peers: Sequence[KubeNode]
    ) -> bool:
        healthy_ports = _healthy_ports(balancer)
        if not (own_ports := healthy_ports.get(self._node.provider_id)):
            return False
        candidates = [peer for peer in peers if peer.is_balancer_target]
        if len(healthy_ports) == balancer.load_balancer_type.max_targets:
            candidates = [peer for peer in candidates if peer.provider_id in healthy_ports]
        if selector := service.annotations.get(_NODE_SELECTOR):
            selected = {node.name for node in self._api.list_nodes(selector)}
            candidates = [peer for peer in candidates if peer.name in selected]
        if service.is_local:
            # A target stays healthy for a while after its last pod has gone.
            ready = {pod.node_name for pod in replicas_of(self._api, service) if pod.is_ready}
            candidates = [peer for peer in candidates if peer.name in ready]
        served = {*healthy_ports.get(peer.provider_id, ()) for peer in candidates}
        return bool(candidates) and not own_ports <= served

    def _balancers(self) -> Iterator[tuple[Service, BoundLoadBalancer]]:
        if not (self._services and self._node.provider_id):
            return
        balancers = self._current_listing()
        by_uid = {balancer.labels[SERVICE_LABEL]: balancer for balancer in balancers}
        by_name = {balancer.name: balancer for balancer in balancers}
        for service in self._services:
            name = service.annotations.get(BALANCER_NAME, "")
            if balancer := by_uid.get(service.uid) or by_name.get(name):
                yield service, balancer

    def _current_listing(self) -> Sequence[BoundLoadBalancer]:
        try:
            self._listing = _Listing.of(self._cluster).current(self._cluster)
            self._listed_at = time.monotonic()
        except OxideError as error:
            if time.monotonic() - self._listed_at > _OUTAGE_SECONDS:
                text = f"{self._node.name} is drained without waiting for its load balancers"
                log_warning(self._cluster.urn, f"{text}: {error}")
                self._services = []
        return self._listing


def _healthy_ports(balancer: BoundLoadBalancer) -> dict[str, set[int | None]]:
    """Return the ports for which each target is healthy, by the provider ID of its node."""
    return {
        f"hcloud://{target.server.id}": {
            port.listen_port for port in target.health_status or () if port.status == "healthy"
        }
        for target in balancer.targets or ()
        if target.server
    }
