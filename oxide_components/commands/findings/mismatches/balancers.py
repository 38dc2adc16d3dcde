"""Reports load balancers that have lost their Service."""

from collections.abc import Iterator
from typing import Final

from hcloud.load_balancers import BoundLoadBalancer

from oxide_components.clients.hetzner.balancer_owner import Owner
from oxide_components.cluster.storage.balancers import lost_balancers
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.commands.findings.finding import Finding, Severity
from oxide_components.common.facts.hetzner_limits import BALANCER_NAME, SERVICE_LABEL

_PAGE: Final = "docs/restore.md#a-load-balancer-has-lost-its-service"


def balancer_findings(comparison: Comparison) -> Iterator[Finding]:
    for balancer, owner in lost_balancers(comparison):
        # The annotation would take a neighbour's load balancer away.
        if owner is Owner.UNSURE:
            continue
        original = comparison.state.services.get(balancer.labels[SERVICE_LABEL])
        service = f"Service {original.qualified_name}" if original else "Service"
        ports = ", ".join(map(str, sorted(_ports(balancer)))) or "none"
        problem = f"its {service} is gone, but it has the IP address {_address(balancer)} (ports: {ports}) and is billed"
        step = (
            "to keep the address, create the Service with the annotation "
            f"`{BALANCER_NAME}: {balancer.name}`. If the Service already has a new load balancer, "
            f"or you do not need the address, see {_PAGE}"
        )
        yield Finding(f"load balancer {balancer.id}", problem, step, Severity.WARNING)


def _ports(balancer: BoundLoadBalancer) -> set[int]:
    return {service.listen_port for service in balancer.services or () if service.listen_port}


def _address(balancer: BoundLoadBalancer) -> str:
    if balancer.public_net.enabled:
        return balancer.public_net.ipv4.ip
    return ", ".join(link.ip for link in balancer.private_net)
