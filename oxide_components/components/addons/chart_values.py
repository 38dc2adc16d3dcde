"""Oxide's Helm values for the Hetzner cloud controller, the CSI driver and metrics-server.

Cilium's values are in the `cilium_values` module.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import pulumi

from oxide_components.common.facts.kubernetes_labels import CONTROL_PLANE
from oxide_components.common.facts.naming import LABEL_CLUSTER, LABEL_NETWORK
from oxide_components.common.facts.ports import KUBEPRISM_HOST, KUBEPRISM_PORT
from oxide_components.common.formats.paths import value_at
from oxide_components.settings.chart_lists import (
    TOLERATE_ALL,
    TOLERATE_NOT_READY,
    mappings_in,
)
from oxide_components.settings.cilium_values import merge
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.helm_switches import POD_ROUTES

from .credentials import Credentials
from .objects import ON_CONTROL_PLANES, variables


def cloud_controller_values(config: ClusterConfig, credentials: Credentials) -> dict[str, Any]:
    """Return the Helm values for the hcloud-cloud-controller-manager chart."""
    environment: dict[str, str] = {
        # Use KubePrism: the `kubernetes` Service is unreachable until the CNI runs.
        "KUBERNETES_SERVICE_HOST": KUBEPRISM_HOST,
        "KUBERNETES_SERVICE_PORT": str(KUBEPRISM_PORT),
        # Native routing needs a route in the Hetzner network to each node's pod CIDR.
        POD_ROUTES: str(config.cilium.routing_mode == "native").lower(),
        "HCLOUD_LOAD_BALANCERS_LOCATION": config.location,
        "HCLOUD_LOAD_BALANCERS_TYPE": "lb11",
        # Target private IPs: the firewalls block this traffic on public IPs.
        "HCLOUD_LOAD_BALANCERS_USE_PRIVATE_IP": "true",
        # Otherwise a Service would publish its private IP in DNS as well as its public IP.
        "HCLOUD_LOAD_BALANCERS_DISABLE_PRIVATE_INGRESS": "true",
        # A destroy identifies the cluster's load balancers by this subnet, even in a shared
        # network.
        "HCLOUD_LOAD_BALANCERS_PRIVATE_SUBNET_IP_RANGE": str(config.network.worker_subnet),
        **credentials.endpoint_variable,
    }
    return {
        "replicaCount": min(2, config.control_planes),
        "networking": {
            # This also makes the controller use the host network.
            "enabled": True,
            "clusterCIDR": str(config.pod_cidr),
            "network": credentials.variable("network"),
        },
        "env": {
            "HCLOUD_TOKEN": credentials.variable("token"),
            **{name: {"value": value} for name, value in environment.items()},
        },
        "nodeSelector": {CONTROL_PLANE: ""},
        # Nodes are NotReady until Cilium runs, which is installed after this chart.
        "additionalTolerations": [TOLERATE_NOT_READY],
        # No surge: the pod uses a host port, so a new pod cannot start next to the old one.
        "strategy": {
            "type": "RollingUpdate",
            "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1},
        },
        "podAnnotations": credentials.annotations,
    }


def csi_values(
    config: ClusterConfig,
    classes: pulumi.Input[Sequence[Mapping[str, Any]]],
    network_id: pulumi.Input[str],
    credentials: Credentials,
) -> dict[str, Any]:
    """Return the Helm values for the hcloud-csi chart."""
    replicas = min(2, config.control_planes)
    return {
        "controller": {
            **ON_CONTROL_PLANES,
            "replicaCount": replicas,
            # No PDB for a single replica: it would block every drain of its node.
            "podDisruptionBudget": {"create": replicas > 1},
            "hcloudToken": {"existingSecret": {"name": credentials.secret_name, "key": "token"}},
            # This location applies only to PVCs without a pod. Other volumes are created in the
            # location where their pod runs.
            "hcloudVolumeDefaultLocation": config.location,
            # A destroy finds the cluster's volumes by these labels.
            "volumeExtraLabels": {LABEL_CLUSTER: config.cluster_name, LABEL_NETWORK: network_id},
            "podAnnotations": credentials.annotations,
            "extraEnvVars": variables(credentials.endpoint_variable),
        },
        "node": {
            # The node plugin needs the metadata service, which is blocked on the pod network.
            "hostNetwork": True,
            # Run on tainted nodes too, so that PVCs work there.
            "tolerations": [TOLERATE_ALL],
        },
        "storageClasses": classes,
    }


def with_endpoint(values: Mapping[str, Any], credentials: Credentials) -> Mapping[str, Any]:
    """Add a custom Hetzner API endpoint to the `extraEnvVars` in a user's CSI values."""
    given = value_at(values, "controller.extraEnvVars")
    if not isinstance(given, list | tuple):
        return values
    names = [variable.get("name") for variable in mappings_in(given)]
    missing = [
        variable
        for variable in variables(credentials.endpoint_variable)
        if variable["name"] not in names
    ]
    return merge(values, {"controller": {"extraEnvVars": [*given, *missing]}})


def metrics_server_values(*, schedulable_workers: int) -> dict[str, Any]:
    """
    Return the Helm values for the metrics-server chart.

    The values do not turn off TLS verification: metrics-server verifies the kubelets' serving
    certificates, which is the chart's default.
    """
    replicas = 2 if schedulable_workers > 1 else 1
    return {
        "replicas": replicas,
        "podDisruptionBudget": {"enabled": replicas > 1, "minAvailable": 1},
    }
