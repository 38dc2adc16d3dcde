"""The inputs of a new `ClusterIdentity`, and its life cycle."""

from typing import Any

from oxide_components.provider.identity.cluster_identity import ClusterIdentityLifeCycle
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle

NEW_CLUSTER: dict[str, Any] = {
    "cluster_name": "demo",
    "network_cidr": "10.0.0.0/21",
    "control_subnet_cidr": "10.0.0.0/24",
    "worker_subnet_cidr": "10.0.1.0/24",
    "pod_cidr": "10.0.16.0/20",
    "service_cidr": "10.0.8.0/21",
    "node_cidr_mask_size": 25,
    "network_zone": "eu-central",
    "access": "public",
    "worker_access": "public",
    "network_id": 0,
    "routing_mode": "tunnel",
    "talos_version": "v1.13.4",
    "kubernetes_version": None,
    "cilium_version": None,
    "untested_versions": False,
    "contract": None,
    "detect_admin_cidrs": False,
    "admin_cidrs": None,
}

provider = DictLifeCycle(ClusterIdentityLifeCycle())
