"""Reads the Cilium agents' configuration, and provides stand-in Gateway API CRDs."""

import json
from pathlib import Path

import yaml

from tests.lab.helpers.stacks import Stack

_GATEWAY_KINDS = {
    "BackendTLSPolicy": "backendtlspolicies",
    "GatewayClass": "gatewayclasses",
    "Gateway": "gateways",
    "GRPCRoute": "grpcroutes",
    "HTTPRoute": "httproutes",
    "ReferenceGrant": "referencegrants",
    "TLSRoute": "tlsroutes",
}

GATEWAY_DEFINITIONS = sorted(
    f"{plural}.gateway.networking.k8s.io" for plural in _GATEWAY_KINDS.values()
)
"""Names of the CRDs in `gateway_manifest`."""


def agent_config(stack: Stack) -> dict[str, str]:
    """Options of the agents, as the chart has rendered them into the cluster."""
    config_map = stack.kubectl(
        "-n", "kube-system", "get", "configmap", "cilium-config", "-o", "json"
    )
    return dict(json.loads(config_map)["data"])


def gateway_manifest(folder: Path) -> Path:
    """Write schemaless Gateway API CRDs, because the official ones are not available everywhere."""
    file = folder / "gateway-api.yaml"
    file.write_text(yaml.safe_dump_all(map(_definition, _GATEWAY_KINDS)))
    return file


def _definition(kind: str) -> dict[str, object]:
    plural = _GATEWAY_KINDS[kind]
    anything = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {
            "name": f"{plural}.gateway.networking.k8s.io",
            # Kubernetes requires this annotation for CRDs in its own API groups.
            "annotations": {"api-approved.kubernetes.io": "unapproved, for tests"},
        },
        "spec": {
            "group": "gateway.networking.k8s.io",
            "scope": "Cluster" if kind == "GatewayClass" else "Namespaced",
            "names": {"kind": kind, "plural": plural, "singular": kind.lower()},
            "versions": [
                {
                    "name": "v1",
                    "served": True,
                    "storage": True,
                    "schema": {"openAPIV3Schema": anything},
                }
            ],
        },
    }
