"""Nodes, pods and volumes for tests of where an evicted pod can run."""

from collections.abc import Mapping
from typing import Any

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi

LOCATION = "csi.hetzner.cloud/location"
REGION = "topology.kubernetes.io/region"
ZONE = "topology.kubernetes.io/zone"
OLD = "demo-db-1"


def selector_terms(*values: str, key: str = LOCATION, operator: str = "In") -> list[dict[str, Any]]:
    return [{"matchExpressions": [{"key": key, "operator": operator, "values": list(values)}]}]


def node_object(name: str, location: str = "fsn1", *taints: str, **labels: str) -> dict[str, Any]:
    return {
        "metadata": {
            "name": name,
            "labels": {LOCATION: location, REGION: location, ZONE: f"{location}-dc3", **labels},
        },
        "spec": {"taints": [{"key": key, "effect": "NoSchedule"} for key in taints]},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]},
    }


def pod_object(name: str = "db-0", claim: str = "", **spec: Any) -> dict[str, Any]:
    volumes = [{"persistentVolumeClaim": {"claimName": claim}}] if claim else []
    owner = {"kind": "StatefulSet", "controller": True}
    metadata = {"name": name, "namespace": "shop", "ownerReferences": [owner]}
    return {"metadata": metadata, "spec": {"volumes": volumes, **spec}}


def volume_object(claim: str, location: str = "nbg1", phase: str = "Bound") -> dict[str, Any]:
    return {
        "spec": {
            "claimRef": {"namespace": "shop", "name": claim},
            "nodeAffinity": {"required": {"nodeSelectorTerms": selector_terms(location)}},
        },
        "status": {"phase": phase},
    }


class Api(KubernetesApi):
    """A cluster whose worker in Nuremberg is being removed."""

    def __init__(self, pods: list[Any], nodes: list[Any], volumes: list[Any] | None = None) -> None:
        self.answers: Mapping[str, list[Any]] = {
            "/api/v1/nodes": [node_object(OLD, "nbg1", pool="db"), *nodes],
            "/api/v1/persistentvolumes": [volume_object("data")] if volumes is None else volumes,
            f"/api/v1/pods?fieldSelector=spec.nodeName%3D{OLD}": pods,
        }
        self.groups: list[str] = []
        self.timeouts_left = 0

    def items(self, path: str) -> list[Any]:
        if self.timeouts_left:
            self.timeouts_left -= 1
            raise ApiUnavailableError("timed out")
        if "deployments" in path:
            container = {"command": ["/cluster-autoscaler", *self.groups]}
            return [{"spec": {"template": {"spec": {"containers": [container]}}}}]
        return self.answers[path]
