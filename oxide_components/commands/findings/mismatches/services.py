"""Detects Services that show an address, but have no load balancer of their own."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

from hcloud.load_balancers import BoundLoadBalancer

from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.clients.kubernetes.services import Service
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.cluster.storage.inventory import Manifest
from oxide_components.commands.findings.finding import Finding
from oxide_components.common.facts.hetzner_limits import BALANCER_NAME, SERVICE_LABEL
from oxide_components.common.formats.paths import value_at
from oxide_components.errors import listed

_FINALIZER: Final = "service.kubernetes.io/load-balancer-cleanup"
"""A cloud controller adds it to its Services. Others, such as MetalLB, do not."""


def controlled_services(comparison: Comparison) -> Iterator[Manifest]:
    """Yield the Services that should have a load balancer at Hetzner."""
    for service in comparison.kubernetes.services:
        metadata = service["metadata"]
        is_controlled = _FINALIZER in metadata.get("finalizers", ())
        if is_controlled and Service(service).has_balancer and "deletionTimestamp" not in metadata:
            yield service


def has_address(service: Manifest) -> bool:
    return bool(value_at(service, "status.loadBalancer.ingress"))


def service_findings(comparison: Comparison) -> Iterator[Finding]:
    users = defaultdict[int, list[Manifest]](list)
    for service in controlled_services(comparison):
        if balancer := _balancer_of(Service(service), comparison.hetzner.all_balancers):
            users[balancer.id].append(service)
        elif has_address(service):
            problem = "shows an address, but its load balancer is not in the Hetzner project"
            step = f"run `{_sync_command(service)}`, which creates one with a new IP address"
            yield Finding(f"Service {qualified_name(service)}", problem, step)
    for balancer_id, services in users.items():
        if len(services) > 1:
            yield _shared(balancer_id, services)


def _balancer_of(
    service: Service, balancers: Sequence[BoundLoadBalancer]
) -> BoundLoadBalancer | None:
    """Search as the cloud controller does: by the label, and then by the name."""
    default_name = f"a{service.uid.replace('-', '')}"[:32]
    name = service.annotations.get(BALANCER_NAME, default_name)
    labelled = [entry for entry in balancers if entry.labels.get(SERVICE_LABEL) == service.uid]
    named = [entry for entry in balancers if entry.name == name]
    return next(iter(labelled or named), None)


def _shared(balancer_id: int, services: Sequence[Manifest]) -> Finding:
    first, *others = sorted(services, key=_seniority)
    names = listed([qualified_name(other) for other in others])
    # The label comes first. The controller renames or deletes the load balancer with its Service.
    commands = [
        f"hcloud load-balancer add-label --overwrite {balancer_id} {SERVICE_LABEL}={Service(first).uid}",
        *(f"{_annotate(other)} {BALANCER_NAME}-" for other in others),
        _sync_command(first),
    ]
    return Finding(
        f"Service {qualified_name(first)}",
        f"shares the load balancer {balancer_id} with {names}, but only one of them gets traffic",
        f"do not delete one of them yet, which can delete the load balancer. To give {names} "
        f"another load balancer and IP address, run `{' && '.join(commands)}`. Then remove that "
        "annotation from your program or chart too",
    )


def _seniority(service: Manifest) -> tuple[bool, str]:
    """The load balancer was made for the Service that does not name it, or else for the oldest."""
    return BALANCER_NAME in Service(service).annotations, service["metadata"]["creationTimestamp"]


def _sync_command(service: Manifest) -> str:
    """The controller looks at a Service again when its annotations change."""
    return f"{_annotate(service)} oxide/sync=now && {_annotate(service)} oxide/sync-"


def _annotate(service: Manifest) -> str:
    metadata = service["metadata"]
    return f"kubectl -n {metadata['namespace']} annotate service {metadata['name']}"
