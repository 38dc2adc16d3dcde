"""Detects load balancers that have lost their Service."""

from collections.abc import Iterator
from typing import Final

from hcloud.load_balancers import BoundLoadBalancer

from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.cluster.hetzner.verify_objects import is_test_balancer
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.cluster.storage.lost_objects import without_service
from oxide_components.commands.findings.finding import Finding, Severity
from oxide_components.common.facts.hetzner_limits import BALANCER_NAME, SERVICE_LABEL

_PAGE: Final = "docs/restore.md#a-load-balancer-has-lost-its-service"


def balancer_findings(comparison: Comparison) -> Iterator[Finding]:
    for balancer in _lost_balancers(comparison):
        original = comparison.state.services.get(balancer.labels[SERVICE_LABEL])
        service = f"Service {qualified_name(original)}" if original else "Service"
        ports = ", ".join(map(str, sorted(_ports(balancer)))) or "none"
        problem = f"its {service} is gone, but it has the IP address {_address(balancer)} (ports: {ports}) and is billed"
        step = (
            "to keep the address, create the Service with the annotation "
            f"`{BALANCER_NAME}: {balancer.name}`. If the Service already has a new load balancer, "
            f"or you do not need the address, see {_PAGE}"
        )
        yield Finding(f"load balancer {balancer.id}", problem, step, Severity.WARNING)


def _lost_balancers(comparison: Comparison) -> Iterator[BoundLoadBalancer]:
    other_servers = comparison.hetzner.servers.keys() - comparison.node_names.keys()
    network = comparison.network
    for balancer in without_service(comparison.hetzner.balancers, comparison.kubernetes.services):
        is_test = is_test_balancer(balancer, network.cluster_name, network.network_id)
        is_managed = is_test or str(balancer.id) in comparison.state.balancer_ids
        is_own = network.is_of_service(balancer, other_servers)
        if is_own and not (is_managed or _may_be_neighbours(comparison, balancer)):
            yield balancer


def _may_be_neighbours(comparison: Comparison, balancer: BoundLoadBalancer) -> bool:
    """Without a server as its target, only the state shows its owner in a shared network."""
    if balancer.labels[SERVICE_LABEL] in comparison.state.services:
        return False
    if any(target.server for target in balancer.targets or ()):
        return False
    return any(
        str(link.network.id) == comparison.network.network_id
        for server in comparison.hetzner.servers.values()
        if server.id not in comparison.node_names
        for link in server.private_net
    )


def _ports(balancer: BoundLoadBalancer) -> set[int]:
    return {service.listen_port for service in balancer.services or () if service.listen_port}


def _address(balancer: BoundLoadBalancer) -> str:
    if balancer.public_net.enabled:
        return balancer.public_net.ipv4.ip
    return ", ".join(link.ip for link in balancer.private_net)
