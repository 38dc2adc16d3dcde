"""Detects Services that show an address, but have no load balancer of their own."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Final

from oxide_components.clients.kubernetes.services import Service
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.commands.findings.finding import Finding
from oxide_components.common.facts.hetzner_limits import BALANCER_NAME, SERVICE_LABEL
from oxide_components.errors import listed

_FINALIZER: Final = "service.kubernetes.io/load-balancer-cleanup"
"""A cloud controller adds it to its Services. Others, such as MetalLB, do not."""


def controlled_services(comparison: Comparison) -> Iterator[Service]:
    """Yield the Services that should have a load balancer at Hetzner."""
    for service in comparison.kubernetes.services:
        if _FINALIZER in service.finalizers and service.has_balancer and not service.is_terminating:
            yield service


def service_findings(comparison: Comparison) -> Iterator[Finding]:
    users = defaultdict[int, list[Service]](list)
    balancers = comparison.hetzner.balancers
    by_uid = {entry.labels.get(SERVICE_LABEL): entry for entry in reversed(balancers)}
    by_name = {entry.name: entry for entry in balancers}
    for service in controlled_services(comparison):
        # Search as the cloud controller does: by the label, and then by the name.
        if balancer := by_uid.get(service.uid) or by_name.get(_balancer_name(service)):
            users[balancer.id].append(service)
        elif service.has_address:
            problem = "shows an address, but its load balancer is not in the Hetzner project"
            step = f"run `{_sync_command(service)}`, which creates one with a new IP address"
            yield Finding(f"Service {service.qualified_name}", problem, step)
    for balancer_id, services in users.items():
        if len(services) > 1:
            yield _shared(balancer_id, services)


def _balancer_name(service: Service) -> str:
    default_name = f"a{service.uid.replace('-', '')}"[:32]
    return service.annotations.get(BALANCER_NAME, default_name)


def _shared(balancer_id: int, services: Sequence[Service]) -> Finding:
    first, *others = sorted(services, key=_seniority)
    names = listed([other.qualified_name for other in others])
    # The label comes first. The controller renames or deletes the load balancer with its Service.
    commands = [
        f"hcloud load-balancer add-label --overwrite {balancer_id} {SERVICE_LABEL}={first.uid}",
        *(f"{_annotate(other)} {BALANCER_NAME}-" for other in others),
        _sync_command(first),
    ]
    return Finding(
        f"Service {first.qualified_name}",
        f"shares the load balancer {balancer_id} with {names}, but only one of them gets traffic",
        f"do not delete one of them yet, which can delete the load balancer. To give {names} "
        f"another load balancer and IP address, run `{' && '.join(commands)}`. Then remove that "
        "annotation from your program or chart too",
    )


def _seniority(service: Service) -> tuple[bool, datetime]:
    """The load balancer was made for the Service that does not name it, or else for the oldest."""
    return BALANCER_NAME in service.annotations, service.created_at


def _sync_command(service: Service) -> str:
    """The controller looks at a Service again when its annotations change."""
    return f"{_annotate(service)} oxide/sync=now && {_annotate(service)} oxide/sync-"


def _annotate(service: Service) -> str:
    return f"kubectl -n {service.namespace} annotate service {service.name}"
