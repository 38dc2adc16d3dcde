"""Enables add-ons in the lab, and checks them with a load balancer, a volume and approved CSRs."""

import json
from typing import Any

from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import Stack, run_shell

ADDON_SETTINGS: dict[str, Any] = {
    "cloudController": {"chart": "./lab/charts/hcloud-cloud-controller-manager"},
    "csi": {"chart": "./lab/charts/hcloud-csi", "encryptedStorageClass": True},
    "metricsServer": {"chart": "./lab/charts/metrics-server"},
}
"""The lab's overrides for each add-on, because the official charts are not available everywhere."""

_SERVICE = """
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
"""

_CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec:
  storageClassName: hcloud-volumes-encrypted
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 12Gi}}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers: [{name: web, image: nginx, volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""


def objects(stack: Stack, kind: str) -> list[dict[str, Any]]:
    """Objects of a kind in all namespaces."""
    resources: list[dict[str, Any]] = json.loads(
        stack.kubectl("get", kind, "--all-namespaces", "-o", "json")
    )["items"]
    return resources


def deploy_web(stack: Stack, *, balancer: bool = True, volume: bool = True) -> None:
    """Deploy an application, and wait until its load balancer and volume exist."""
    file = stack.project / "web.yaml"
    file.write_text("---".join([_SERVICE] * balancer + [_CLAIM] * volume))
    stack.kubectl("apply", "-f", str(file))
    if balancer:
        eventually(
            "the Service has an address",
            lambda: [
                ingress
                for service in objects(stack, "services")
                for ingress in service["status"]["loadBalancer"].get("ingress", ())
            ],
        )
    if volume:
        eventually(
            "the volume is attached",
            lambda: [disk for disk in stack.cloud.volumes.get_all() if disk.server],
        )


def save_passphrase(stack: Stack) -> None:
    """Allow a destroy that keeps encrypted volumes."""
    process = run_shell(stack.lab, stack.project, "bin/oxide secrets --volumes")
    assert process.returncode == 0, process.stdout


def database(name: str) -> list[dict[str, Any]]:
    """A PVC of the default StorageClass, and a Deployment that uses it."""
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}
    pod = {
        "containers": [{"name": "db", "image": "db"}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
        "terminationGracePeriodSeconds": 1,
    }
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    metadata = {"name": name}
    return [
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": claim},
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec},
    ]


def enable_addons(stack: Stack, *names: str) -> None:
    """Enable these add-ons."""
    for name in names:
        stack.set_all(
            {f"addons.{name}.{key}": value for key, value in ADDON_SETTINGS[name].items()}
        )


def signed_kubelets(stack: Stack) -> set[str]:
    """Users of the kubelets whose serving certificates have been approved."""
    return {
        request["spec"]["username"]
        for request in eventually("requests are answered", lambda: _serving_requests(stack))
        if any(c["type"] == "Approved" for c in request["status"].get("conditions", ()))
    }


def pod_routes(stack: Stack, network: str) -> dict[str, str]:
    """The gateways of a network's routes, by destination CIDR."""
    hetzner_network = stack.cloud.networks.get_by_name(network)
    assert hetzner_network is not None
    return {route.destination: route.gateway for route in hetzner_network.routes or ()}


def wanted_pod_routes(stack: Stack) -> dict[str, str]:
    """Each node's private IP address by pod CIDR: the routes that native routing needs."""
    return {
        node["spec"]["podCIDR"]: address["address"]
        for node in stack.nodes().values()
        for address in node["status"]["addresses"]
        if address["type"] == "InternalIP"
    }


def _serving_requests(stack: Stack) -> list[dict[str, Any]]:
    requests = [
        request
        for request in objects(stack, "csr")
        if request["spec"]["signerName"] == "kubernetes.io/kubelet-serving"
    ]
    return requests if all(request["status"].get("conditions") for request in requests) else []
