"""Detects load balancers that have lost their Service."""

import shlex
from collections.abc import Iterator
from typing import Final

from hcloud.load_balancers import BoundLoadBalancer

from oxide_components.clients.hetzner.api import LOAD_BALANCER
from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.commands.findings.finding import Finding, Severity
from oxide_components.commands.survey.inventory import Manifest, recorded_ids, recorded_objects
from oxide_components.common.facts.hetzner_limits import BALANCER_NAME, SERVICE_LABEL
from oxide_components.provider.teardown.verify_objects import is_test_balancer

from .comparison import Comparison

_PAGE: Final = "docs/restore.md#a-load-balancer-has-lost-its-service"


def balancer_findings(comparison: Comparison) -> Iterator[Finding]:
    recorded = recorded_objects(comparison.cluster, "Service")
    for balancer in _without_service(comparison):
        original = recorded.get(balancer.labels[SERVICE_LABEL])
        service = f"Service {qualified_name(original)}" if original else "Service"
        ports = ", ".join(map(str, sorted(_ports(balancer)))) or "none"
        problem = f"its {service} is gone, but it has the IP address {_address(balancer)} (ports: {ports}) and is billed"
        steps = [
            f"to keep the address, create the Service with the annotation `{BALANCER_NAME}: {balancer.name}`",
            *_exchanges(comparison, balancer),
            f"If you do not need the address, see {_PAGE}",
        ]
        yield Finding(f"load balancer {balancer.id}", problem, ". ".join(steps), Severity.WARNING)


def _without_service(comparison: Comparison) -> Iterator[BoundLoadBalancer]:
    services = comparison.kubernetes.services
    uids = {service["metadata"]["uid"] for service in services}
    # Up to version 1.35, the controller keeps the old UID on a load balancer that it finds by name.
    served = {balancer.labels[SERVICE_LABEL] for balancer in comparison.hetzner.balancers}
    names = {_wanted_name(entry) for entry in services if entry["metadata"]["uid"] not in served}
    declared = recorded_ids(comparison.cluster, LOAD_BALANCER)
    other_servers = comparison.hetzner.servers.keys() - comparison.node_names.keys()
    network = comparison.network
    for balancer in comparison.hetzner.balancers:
        if balancer.labels[SERVICE_LABEL] in uids or balancer.name in names:
            continue
        is_test = is_test_balancer(balancer, network.cluster_name, network.network_id)
        is_managed = is_test or str(balancer.id) in declared
        if network.is_of_service(balancer, other_servers) and not is_managed:
            yield balancer


def _exchanges(comparison: Comparison, balancer: BoundLoadBalancer) -> Iterator[str]:
    """Yield advice for each Service that may be the original, created again."""
    by_uid = {other.labels[SERVICE_LABEL]: other for other in comparison.hetzner.balancers}
    for service in comparison.kubernetes.services:
        metadata = service["metadata"]
        current = by_uid.get(metadata["uid"])
        if not _fits(service, balancer) or (current and current.created < balancer.created):
            continue
        annotation = shlex.quote(f"{BALANCER_NAME}={balancer.name}")
        command = (
            f"kubectl -n {metadata['namespace']} annotate service {metadata['name']} {annotation}"
        )
        condition = f"If {qualified_name(service)} is that Service"
        if current:
            # The controller looks for the name only if no load balancer has the Service's UID.
            command += f" && hcloud load-balancer delete {current.id}"
            condition += f", and can lose its address {_address(current)}"
        yield f"{condition}, run `{command}`"


def _fits(service: Manifest, balancer: BoundLoadBalancer) -> bool:
    spec = service["spec"]
    if spec.get("type") != "LoadBalancer" or spec.get("loadBalancerClass"):
        return False
    ports = {port["port"] for port in spec["ports"]}
    return ports == _ports(balancer) and _wanted_name(service) in (None, balancer.name)


def _wanted_name(service: Manifest) -> str | None:
    annotations: dict[str, str] = service["metadata"].get("annotations") or {}
    return annotations.get(BALANCER_NAME)


def _ports(balancer: BoundLoadBalancer) -> set[int]:
    return {service.listen_port for service in balancer.services or () if service.listen_port}


def _address(balancer: BoundLoadBalancer) -> str:
    if balancer.public_net.enabled:
        return balancer.public_net.ipv4.ip
    return ", ".join(link.ip for link in balancer.private_net)
