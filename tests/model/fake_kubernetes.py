"""A fake Kubernetes API backed by the model's world."""

import http
import json
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import credentials
from tests.support.fakes.nodes.cluster import _local_volume

from . import workloads
from .machine_config_text import kubelet_version
from .objects import Node, to_datetime
from .world import CONFIG_VERSION_KEY, STATIC_PODS, World

_DRAIN_SECONDS = 15
_OWNER = {"kind": "ReplicaSet", "name": "web-1", "uid": "web", "controller": True}


class FakeKubernetesApi(KubernetesApi):
    """The real client with a transport that calls the model."""

    world: World

    def __init__(self, kubeconfig: str, timeout: float = 10) -> None:
        self.servers = credentials(kubeconfig).servers
        self._timeout = timeout

    def request_to(
        self,
        server: str,
        method: str,
        path: str,
        body: Any = None,
        content_type: str = "application/json",
        accept: str = "application/json",
    ) -> tuple[int, bytes]:
        """One request to one control plane."""
        world = self.world
        world.call()
        host = urlsplit(server).hostname
        serving = next((s for s in world.servers.values() if s.public == host), None)
        if world.api_refusals > 0:
            world.api_refusals -= 1
            raise ConnectionRefusedError(111, "Connection refused")
        if "Kubernetes" in world.locked_out:
            world.sleep(self._timeout)
            raise TimeoutError("timed out")
        if serving is None or not world.serves(serving):
            world.sleep(2)
            raise ConnectionRefusedError(111, "Connection refused")
        status, answer = self._answer(method, urlsplit(path), body)
        world.call()
        return status, answer if isinstance(answer, bytes) else json.dumps(answer).encode()

    def _answer(self, method: str, url: Any, body: Any) -> tuple[int, Any]:
        world = self.world
        parts = [unquote(part) for part in url.path.strip("/").split("/")]
        query = {key: values[0] for key, values in parse_qs(url.query).items()}
        if response := workloads.answer(world, method, parts, query.get("labelSelector", "")):
            return response
        match method, parts:
            case "HEAD", ["openapi", "v2"]:
                return 200, b""
            case "GET", ["readyz"]:
                return 200, b"ok"
            case "GET", ["api", "v1", "nodes"]:
                return 200, {"items": [self._node(node) for node in world.nodes.values()]}
            case "GET", ["api", "v1", "namespaces", "kube-system", "pods"]:
                return 200, {"items": self._control_plane_pods()}
            case "GET", ["api", "v1", "namespaces", "kube-system", "pods", pod]:
                return self._static_pod(pod)
            case "GET", ["api", "v1", "pods"]:
                name = query["fieldSelector"].partition("=")[2]
                return 200, {"items": self._pods(name)}
            case "GET", ["api", "v1", "namespaces", "default", "pods"]:
                return 200, {"items": [pod for name in world.pod_specs for pod in self._pods(name)]}
            case "GET", ["apis", "coordination.k8s.io", "v1", "namespaces", _, "leases"]:
                return 200, {"items": _leases(world, query.get("fieldSelector", ""))}
            case "GET", ["api", "v1", "services"]:
                return 200, {"items": []}
            case "GET", ["apis", "storage.k8s.io", "v1", "volumeattachments"]:
                return 200, {"items": []}
            case "GET", ["apis", "apps", "v1", "namespaces", _, "deployments"]:
                return 200, {"items": []}
            case "GET", ["api", "v1", "persistentvolumes"]:
                return 200, {"items": [*map(_local_volume, sorted(world.local_volumes))]}
            case "GET", ["api", "v1", "namespaces", _, "secrets" | "configmaps"]:
                return 200, {"items": []}
            case _, ["api", "v1", "nodes", name]:
                return self._on_node(method, name, body)
            case "POST", ["api", "v1", "namespaces", _, "pods", pod, "eviction"]:
                return self._evict(pod)
        raise AssertionError(f"the model knows no {method} {url.path}")

    def _control_plane_pods(self) -> list[dict[str, Any]]:
        return [
            {
                "metadata": {"name": f"kube-apiserver-{server.name}"},
                "spec": {
                    "containers": [{"image": f"kube-apiserver:{kubelet_version(server.config)}"}]
                },
            }
            for server in self.world.servers.values()
            if self.world.serves(server) and server.config is not None
        ]

    def _static_pod(self, pod: str) -> tuple[int, Any]:
        component = next(c for c in STATIC_PODS if pod.startswith(f"{c}-"))
        server = self.world.server_named(pod.removeprefix(f"{component}-"))
        if server is None or not self.world.is_up(server) or server.api_ready_at is None:
            return http.HTTPStatus.NOT_FOUND, {}
        serves = self.world.serves(server)
        version = server.config_version if serves else server.config_version - 1
        return http.HTTPStatus.OK, {
            "metadata": {"annotations": {CONFIG_VERSION_KEY: str(version)}},
            "status": {"conditions": [{"type": "Ready", "status": str(serves)}]},
        }

    def _on_node(self, method: str, name: str, body: Any) -> tuple[int, Any]:
        world = self.world
        node = world.nodes.get(name)
        if node is None:
            return http.HTTPStatus.NOT_FOUND, {}
        if method == "DELETE":
            world.touch(name, "Node object deleted")
            del world.nodes[name]
        elif method == "PATCH":
            spec = body.get("spec") or {}
            if "unschedulable" in spec:
                cordoned = bool(spec["unschedulable"])
                world.touch(name, "cordoned" if cordoned else "uncordoned")
                node.cordoned = cordoned
            if "taints" in spec:
                world.touch(name, "tainted")
                node.taints = list(spec["taints"] or [])
            for kind, current in (("annotations", node.annotations), ("labels", node.labels)):
                for key, value in ((body.get("metadata") or {}).get(kind) or {}).items():
                    if value is None:
                        current.pop(key, None)
                    else:
                        current[key] = value
        return http.HTTPStatus.OK, self._node(node)

    def _evict(self, pod: str) -> tuple[int, Any]:
        for name, node in self.world.nodes.items():
            if pod in node.pods:
                self.world.touch(name, "drained")
                node.pods[pod] = self.world.now + _DRAIN_SECONDS
        return http.HTTPStatus.CREATED, {}

    def _pods(self, name: str) -> list[dict[str, Any]]:
        node = self.world.nodes.get(name)
        return [
            {
                "metadata": {
                    "name": pod,
                    "namespace": "default",
                    "uid": pod,
                    "labels": {"pod-template-hash": "1"},
                    "ownerReferences": [_OWNER],
                    **({"deletionTimestamp": str(terminates_at)} if terminates_at else {}),
                },
                "spec": {"nodeName": name, **self.world.pod_specs.get(name, {})},
            }
            for pod, terminates_at in (node.pods if node else {}).items()
        ]

    def _node(self, node: Node) -> dict[str, Any]:
        ready = self.world.node_is_ready(node)
        return {
            "metadata": {
                "name": node.name,
                "labels": dict(node.labels),
                "annotations": dict(node.annotations),
                "creationTimestamp": to_datetime(node.created_at).strftime("%Y-%m-%dT%H:%M:%SZ"),
            },
            "spec": {
                "taints": list(node.taints),
                **({"unschedulable": True} if node.cordoned else {}),
            },
            "status": {
                "conditions": [
                    {"type": "Ready", "status": "True" if ready else "Unknown", "message": "silent"}
                ],
                "addresses": [{"type": "InternalIP", "address": node.address}],
                "nodeInfo": {
                    "bootID": node.boot_id,
                    "kubeletVersion": node.kubelet,
                    "osImage": f"Talos ({node.talos})",
                },
            },
        }


def _leases(world: World, selector: str) -> list[dict[str, Any]]:
    """A kubelet renews its lease every ten seconds."""
    return [
        {
            "metadata": {"name": name},
            "spec": {"renewTime": to_datetime(node.last_heartbeat // 10 * 10).isoformat()},
        }
        for name, node in world.nodes.items()
        if selector in ("", f"metadata.name={name}")
    ]
