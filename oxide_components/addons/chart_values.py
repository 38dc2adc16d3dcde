"""Oxide's Helm values for Hetzner's cloud controller manager, its CSI driver and metrics-server. Those of Cilium are in `settings/cilium_values`."""

from typing import Any

import pulumi

from oxide_components.facts.kubernetes_labels import CONTROL_PLANE
from oxide_components.facts.naming import ENCRYPTION_SECRET, LABEL_CLUSTER, LABEL_NETWORK
from oxide_components.facts.ports import KUBEPRISM_HOST, KUBEPRISM_PORT
from oxide_components.settings.checks.addons import POD_ROUTES
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.charts import ENCRYPTED_VOLUMES, VOLUMES, CsiAddon

from .credentials import Credentials
from .objects import ON_CONTROL_PLANES, variables


def cloud_controller_values(config: ClusterConfig, credentials: Credentials) -> dict[str, Any]:
    """Values of chart hcloud-cloud-controller-manager."""
    environment: dict[str, str] = {
        # Before the CNI runs, the kubernetes service cannot be reached.
        "KUBERNETES_SERVICE_HOST": KUBEPRISM_HOST,
        "KUBERNETES_SERVICE_PORT": str(KUBEPRISM_PORT),
        # Native routing lives on a route for every node's pods in the network.
        POD_ROUTES: str(config.cilium.routing_mode == "native").lower(),
        "HCLOUD_LOAD_BALANCERS_LOCATION": config.location,
        "HCLOUD_LOAD_BALANCERS_TYPE": "lb11",
        # The firewalls admit nothing else to the nodes than what comes through the network.
        "HCLOUD_LOAD_BALANCERS_USE_PRIVATE_IP": "true",
        # A service would publish its private address in DNS beside the public one.
        "HCLOUD_LOAD_BALANCERS_DISABLE_PRIVATE_INGRESS": "true",
        # A destroy knows load balancers by it, also in a shared network.
        "HCLOUD_LOAD_BALANCERS_PRIVATE_SUBNET_IP_RANGE": str(config.network.worker_subnet),
        **credentials.endpoint_variable,
    }
    return {
        "replicaCount": min(2, config.control_planes),
        "networking": {
            # With it the controller runs in the host's network.
            "enabled": True,
            "clusterCIDR": str(config.pod_cidr),
            "network": credentials.variable("network"),
        },
        "env": {
            "HCLOUD_TOKEN": credentials.variable("token"),
            **{name: {"value": value} for name, value in environment.items()},
        },
        "nodeSelector": {CONTROL_PLANE: ""},
        "additionalTolerations": [
            # Nodes are not ready until Cilium runs, which comes after.
            {"key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoSchedule"}
        ],
        # Its port is the host's: beside the old pod, a new one would find no node.
        "strategy": {
            "type": "RollingUpdate",
            "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1},
        },
        "podAnnotations": credentials.annotations,
    }


def csi_values(
    config: ClusterConfig, driver: CsiAddon, network_id: pulumi.Input[str], credentials: Credentials
) -> dict[str, Any]:
    """Values of chart hcloud-csi."""
    replicas = min(2, config.control_planes)
    classes = [_storage_class(VOLUMES, driver)]
    if driver.encrypted_storage_class:
        # The driver opens the volume while it publishes it.
        secret = {
            "csi.storage.k8s.io/node-publish-secret-name": ENCRYPTION_SECRET,
            "csi.storage.k8s.io/node-publish-secret-namespace": "kube-system",
        }
        classes.append({**_storage_class(ENCRYPTED_VOLUMES, driver), "extraParameters": secret})
    return {
        "controller": {
            **ON_CONTROL_PLANES,
            "replicaCount": replicas,
            # The budget of a single pod would keep its node from ever being drained.
            "podDisruptionBudget": {"create": replicas > 1},
            "hcloudToken": {"existingSecret": {"name": credentials.secret_name, "key": "token"}},
            # Volumes of unused claims are made there; with a pod they are made where that runs.
            "hcloudVolumeDefaultLocation": config.location,
            # A destroy finds the volumes by them.
            "volumeExtraLabels": {LABEL_CLUSTER: config.cluster_name, LABEL_NETWORK: network_id},
            "podAnnotations": credentials.annotations,
            "extraEnvVars": variables(credentials.endpoint_variable),
        },
        "node": {
            # It asks the metadata service which server it runs on, and that is closed to the pod network.
            "hostNetwork": True,
            # Claims must work on tainted nodes, too.
            "tolerations": [{"operator": "Exists"}],
        },
        "storageClasses": classes,
    }


def _storage_class(name: str, driver: CsiAddon) -> dict[str, Any]:
    is_default = name == driver.default_storage_class
    return {"name": name, "defaultStorageClass": is_default, "reclaimPolicy": "Delete"}


def metrics_server_values(*, schedulable_workers: int) -> dict[str, Any]:
    """Values of chart metrics-server, which verifies the kubelets' certificates by default."""
    replicas = 2 if schedulable_workers > 1 else 1
    return {
        "replicas": replicas,
        "podDisruptionBudget": {"enabled": replicas > 1, "minAvailable": 1},
    }
