"""The names by which a destroy and a later run recognize the objects of `oxide verify`."""

from typing import Final

from hcloud.load_balancers import BoundLoadBalancer
from hcloud.volumes import BoundVolume

from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL

NAME: Final = "oxide-verify"
"""The name of the namespace, and of the Service and the PVC in it."""


def balancer_name(cluster: str, network_id: str) -> str:
    """Return a name that is unique in the project: Hetzner's controller adopts by name."""
    return f"{NAME}-{cluster}-{network_id}"


def is_test_balancer(balancer: BoundLoadBalancer, cluster: str, network_id: str) -> bool:
    """
    Return whether `oxide verify` has created a load balancer.

    Also true for a load balancer that was never attached to the cluster's network.
    """
    return SERVICE_LABEL in balancer.labels and balancer.name == balancer_name(cluster, network_id)


def is_test_volume(volume: BoundVolume) -> bool:
    """Check one of the cluster's volumes. The CSI driver labels each with its PVC."""
    return bool(volume.labels.get("pvc-namespace") == volume.labels.get("pvc-name") == NAME)
