"""Reports the PVCs and Services whose controller has failed to create a volume or load balancer."""

from collections.abc import Iterator
from typing import Final

from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.commands.findings.finding import Finding

from .services import controlled_services

_FIX: Final = (
    "if the error names a limit, request a higher quota in the Hetzner Console, or delete unused "
    "{objects}. Otherwise see docs/troubleshooting.md#a-pvc-or-load-balancer-is-pending. The "
    "controller tries again by itself"
)


def pending_findings(comparison: Comparison) -> Iterator[Finding]:
    kubernetes = comparison.kubernetes
    for name, claim in kubernetes.claims.items():
        if claim.volume_name or not (error := kubernetes.last_warning(claim, "ProvisioningFailed")):
            continue
        problem = f"gets no volume: {error}"
        if claim.storage_class in kubernetes.storage_classes:
            yield Finding(f"PVC {name}", problem, _FIX.format(objects="volumes"))
        elif claim.storage_class not in kubernetes.all_classes:
            step = (
                "create that StorageClass, or recreate the PVC with a class from `kubectl get sc`"
            )
            yield Finding(f"PVC {name}", problem, step)
    for service in controlled_services(comparison):
        if service.has_address:
            continue
        if error := kubernetes.last_warning(service, "SyncLoadBalancerFailed"):
            subject = f"Service {service.qualified_name}"
            yield Finding(
                subject, f"gets no address: {error}", _FIX.format(objects="load balancers")
            )
