"""The made-up values that the mocks return, and conversions of a provider's values."""

from typing import Any

from pulumi.runtime import rpc

from oxide_components.settings.schema.declaration import name_of

CERTIFICATE = {"cert": "Y2VydA==", "key": "c2VjcmV0LWtleQ=="}

MACHINE_SECRETS = {
    "cluster": {"id": "aWQ=", "secret": "planted-cluster-secret"},
    "secrets": {
        "bootstrapToken": "planted-bootstrap-token",
        "secretboxEncryptionSecret": "planted-secretbox",
    },
    "trustdinfo": {"token": "planted-trustd-token"},
    "certs": {
        "etcd": CERTIFICATE,
        "k8s": CERTIFICATE,
        "k8sAggregator": CERTIFICATE,
        "k8sServiceaccount": {"key": "planted-service-account-key"},
        "os": CERTIFICATE,
    },
}

IMAGES = [{"id": 4711, "architecture": "x86"}, {"id": 4712, "architecture": "arm"}]

CLIENT_CONFIGURATION = {
    "caCertificate": "Y2E=",
    "clientCertificate": "Y2VydA==",
    "clientKey": "planted-client-key",
}

KUBECONFIG = """
apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: "https://api.example.com:6443", certificate-authority-data: Y2E=}}]
users: [{name: u, user: {client-certificate-data: Y2VydA==, client-key-data: cGxhbnRlZC1rZXk=}}]
contexts: [{name: x, context: {cluster: c, user: u}}]
current-context: x
"""


def snake(value: Any) -> Any:
    """Convert a provider's result to snake_case keys, as the SDK does."""
    if isinstance(value, dict):
        return {name_of(key): snake(entry) for key, entry in value.items()}
    return value


FACTS: dict[str, Any] = {
    "name": "demo",
    "control_plane_addresses": ["10.0.0.11", "10.0.0.12", "10.0.0.13"],
    "control_subnet_cidr": "10.0.0.0/24",
    "worker_subnet_cidr": "10.0.1.0/24",
    "pod_cidr": "10.0.16.0/20",
    "service_cidr": "10.0.8.0/21",
    "node_cidr_mask_size": 25,
    "talos_version": "v1.13.9",
    "kubernetes_version": "1.35.4",
    "schematic_id": "376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba",
    "config_contract": "v1.13",
    "machine_secrets": snake(MACHINE_SECRETS),
}
"""Facts of a cluster with three control planes."""

JOIN: dict[str, Any] = {
    **FACTS,
    "config_patches": [],
    "location": "nbg1",
    "subnet_id": "12-10.0.1.0/24",
    "firewall_ids": [79],
    "images": {"x86": "4711", "arm": "4712"},
    "public": True,
    "ipv6": True,
    "identity": "urn:pulumi:prod::oxide::oxide:index:ClusterIdentity::cluster-identity",
    "control_planes": [
        {"name": "demo-cp-1", "private_address": "10.0.0.11", "public_address": "192.0.2.1"}
    ],
    "kubeconfig": "planted-kubeconfig",
    "talosconfig": "planted-talosconfig",
    "drain_timeout": 600,
    "node_timeout": 900,
    "held": "",
}
"""The `join` output that a stack exports for pools in other programs."""


def plain(value: Any) -> Any:
    """Remove the markers of secrets from a value that the SDK has sent."""
    if rpc.is_rpc_secret(value):
        return plain(rpc.unwrap_rpc_secret(value))
    if isinstance(value, dict):
        return {key: plain(entry) for key, entry in value.items()}
    if isinstance(value, list):
        return [plain(entry) for entry in value]
    return value
