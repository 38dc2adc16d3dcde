"""
A fake Kubernetes API behind the real client. It stores objects by path.

A real API server ignores a misspelt parameter or option, and then selects or evicts too much. This
one fails the test, as it does for every request that it does not implement.
"""

import base64
import gzip
import json
import re
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import parse_qsl

import pytest
import yaml

from oxide_components.clients.kubernetes.api import MERGE_PATCH, KubernetesApi
from tests.support.certificates import kubeconfig

NODES = "/api/v1/nodes"
ATTACHMENTS = "/apis/storage.k8s.io/v1/volumeattachments"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
SYSTEM = "/api/v1/namespaces/kube-system"
APPS = "/apis/apps/v1/namespaces/kube-system"

_KINDS = {
    "/api/v1": {"ConfigMap": True, "Secret": True},
    "/apis/apps/v1": {"DaemonSet": True, "Deployment": True},
    "/apis/batch/v1": {"Job": True},
    "/apis/rbac.authorization.k8s.io/v1": {"ClusterRole": False},
}
"""Whether each kind has a namespace."""

_PARAMETERS = {
    "GET": {"labelSelector", "fieldSelector", "limit"},
    "POST": {"fieldManager", "dryRun"},
}
_SELECTABLE_FIELDS = {
    "pods": {"spec.nodeName", "status.phase"},
    "events": {"type", "involvedObject.name", "involvedObject.uid"},
    "certificatesigningrequests": {"spec.signerName"},
}
"""In addition to the name and the namespace."""

_COLLECTION = re.compile(r"/(api|apis/[^/]+)/[^/]+(/namespaces/[^/]+)?/[^/]+")
_NAMESPACE = re.compile(r"/namespaces/[^/]+(?=/)")
_TERM = re.compile(r"([\w./-]+)(!?=)([\w./-]*)")


class StoredObjects:
    """
    Workloads are ready at once, and deleted objects are gone at once.

    With `monkeypatch`, it answers every `KubernetesApi` of a test, and otherwise only `client()`.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch | None = None) -> None:
        self.objects: dict[str, dict[str, Any]] = {}
        self.unreachable: set[str] = set()
        """The unreachable servers."""
        self.post_status = 201
        self.write_failure: tuple[int, Any] | None = None
        """The status and body with which every write is rejected."""
        self.dry_run_failure: tuple[int, Any] | None = None
        self.blocked: dict[str, str] = {}
        """The reason why a PodDisruptionBudget rejects an eviction, by pod name."""
        self.evicted: list[str] = []
        """The pod name of each eviction that was neither blocked nor a dry run."""
        self.writes: list[tuple[str, str]] = []
        """The method and path of each request other than a GET, even if it failed."""
        self.before_request: Callable[[str, str], None] = lambda _method, _path: None
        """Lets a test act as a controller, or raise a connection error."""
        if monkeypatch:
            monkeypatch.setattr(KubernetesApi, "request_to", self._answer)

    def client(self) -> KubernetesApi:
        api = KubernetesApi(kubeconfig(300))
        api.request_to = self._answer
        return api

    def paths_of(self, method: str) -> list[str]:
        return [path for used, path in self.writes if used == method]

    def named(self, collection: str) -> dict[str, dict[str, Any]]:
        """Return the objects of a collection by name."""
        return {path.rpartition("/")[2]: self.objects[path] for path in self._paths_in(collection)}

    def add_pod(self, namespace: str, name: str, node: str, **metadata: Any) -> None:
        metadata |= {"name": name, "namespace": namespace}
        pod = {"metadata": metadata, "spec": {"nodeName": node}, "status": {"phase": "Running"}}
        self.add(f"/api/v1/namespaces/{namespace}/pods", pod)

    def add_revision(self, release: str, number: int, status: str, **content: Any) -> None:
        packed = base64.b64encode(gzip.compress(json.dumps(content).encode()))
        metadata = {
            "name": f"{release}.v{number}",
            "creationTimestamp": f"2026-01-0{number}T12:00:00Z",
            "labels": {"owner": "helm", "name": release, "version": str(number), "status": status},
        }
        data = {"release": base64.b64encode(packed).decode()}
        self.add(f"{SYSTEM}/secrets", {"metadata": metadata, "data": data})

    def install(self, release: str, manifest: str) -> None:
        """Do what `helm install` does."""
        self.add_revision(release, 1, "deployed", manifest=manifest)
        for document in yaml.load_all(manifest, yaml.BaseLoader):
            root = next(root for root in _KINDS if root.endswith(f"/{document['apiVersion']}"))
            scope = "/namespaces/kube-system" * _KINDS[root][document["kind"]]
            self.add(f"{root}{scope}/{document['kind'].lower()}s", document)

    def add(self, collection: str, manifest: Mapping[str, Any]) -> None:
        pods = {"observedGeneration": 1, "readyReplicas": 1}
        pods |= {"numberReady": 2, "desiredNumberScheduled": 2, "updatedNumberScheduled": 2}
        pods |= {"numberAvailable": 2}
        path = f"{collection}/{manifest['metadata']['name']}"
        self.objects[path] = {"spec": {}, "status": pods, **manifest}

    def _answer(
        self,
        server: str,
        method: str,
        url: str,
        body: Any = None,
        content_type: str = "",
        accept: str = "",
    ) -> tuple[int, bytes]:
        if server in self.unreachable:
            raise TimeoutError("timed out")
        if (method, url) == ("HEAD", "/openapi/v2"):
            return 200, b""
        path, _, query = url.partition("?")
        parameters = dict(parse_qsl(query, keep_blank_values=True))
        if unknown := parameters.keys() - _PARAMETERS.get(method, set()):
            pytest.fail(f"{method} {url}: unknown parameters {sorted(unknown)}")
        if method == "PATCH" and content_type != MERGE_PATCH:
            pytest.fail(f"{method} {url}: unsupported content type {content_type}")
        self.before_request(method, path)
        if method == "GET":
            response = self._read(path, parameters)
            status = 200 if response else 404
        elif "dryRun" in parameters:
            exists = f"{path}/{body['metadata']['name']}" in self.objects
            status, response = self.dry_run_failure or (409 if exists else 201, {})
        else:
            self.writes.append((method, path))
            status, response = self._write(method, path, json.loads(json.dumps(body)))
        return status, json.dumps(response).encode()

    def _read(self, path: str, parameters: Mapping[str, str]) -> dict[str, Any]:
        if path == "/readyz":
            return {"status": "ok"}
        if path in _KINDS:
            resources = [
                {"kind": kind, "name": f"{kind.lower()}s", "namespaced": namespaced}
                for kind, namespaced in _KINDS[path].items()
            ]
            return {"resources": resources}
        if _COLLECTION.fullmatch(path):
            return {"items": self._select(path, parameters)}
        return self.objects.get(path, {})

    def _select(self, collection: str, parameters: Mapping[str, str]) -> list[dict[str, Any]]:
        items = [self.objects[path] for path in self._paths_in(collection)]
        for key, is_equal, value in _terms(parameters.get("labelSelector", "")):
            items = [
                item
                for item in items
                if (_at(item, "metadata", "labels", key) == value) == is_equal
            ]
        fields = _SELECTABLE_FIELDS.get(collection.rpartition("/")[2], set())
        for key, is_equal, value in _terms(parameters.get("fieldSelector", "")):
            if key not in {"metadata.name", "metadata.namespace", *fields}:
                pytest.fail(f"GET {collection}: unknown field {key}")
            items = [
                item for item in items if ((_at(item, *key.split(".")) or "") == value) == is_equal
            ]
        return items[: int(parameters.get("limit", 0)) or None]

    def _paths_in(self, collection: str) -> list[str]:
        """A collection without a namespace has the objects of all namespaces."""
        parents = {path: path.rpartition("/")[0] for path in list(self.objects)}
        return [
            path
            for path, parent in parents.items()
            if collection in (parent, _NAMESPACE.sub("", parent))
        ]

    def _write(self, method: str, path: str, body: Any) -> tuple[int, Any]:
        if self.write_failure:
            return self.write_failure
        if method == "POST" and path.endswith("/eviction"):
            return self._evict(path.removesuffix("/eviction"), body)
        if method == "POST":
            if self.post_status == 201:
                self.add(path, body)
            return self.post_status, {}
        if method not in ("DELETE", "PATCH", "PUT") or _COLLECTION.fullmatch(path.rstrip("/")):
            pytest.fail(f"{method} {path}: unsupported request")
        if method == "DELETE" and body:
            pytest.fail(f"{method} {path}: unknown options {body}")
        if path not in self.objects:
            return 404, {}
        if method == "DELETE":
            # A namespace takes its objects with it.
            for child in [child for child in self.objects if child.startswith(f"{path}/")]:
                del self.objects[child]
            return 200, self.objects.pop(path)
        stored = self.objects[path]
        version = _at(body, "metadata", "resourceVersion")
        if version and version != _at(stored, "metadata", "resourceVersion"):
            return 409, {}
        if method == "PUT":
            stored.clear()
        _merge(stored, body)
        return 200, stored

    def _evict(self, pod_path: str, eviction: dict[str, Any]) -> tuple[int, Any]:
        *_, namespace, _, name = pod_path.split("/")
        options = eviction.pop("deleteOptions", None)
        metadata = {"name": name, "namespace": namespace}
        if eviction != {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata}:
            pytest.fail(f"{pod_path}: unsupported eviction {eviction}")
        if options not in (None, {"dryRun": ["All"]}):
            pytest.fail(f"{pod_path}: unknown options {options}")
        if name in self.blocked:
            return 429, {"message": self.blocked[name]}
        status = 201 if pod_path in self.objects else 404
        if options is None:
            self.evicted.append(name)
            self.objects.pop(pod_path, None)
        return status, {}


def _terms(selector: str) -> list[tuple[str, bool, str]]:
    """Return each term's key, whether it asks for equality, and its value."""
    matches = [_TERM.fullmatch(term) for term in selector.split(",") if term]
    if not all(matches):
        pytest.fail(f"unsupported selector {selector}")
    return [(match[1], match[2] == "=", match[3]) for match in matches]


def _at(value: Any, *keys: str) -> Any:
    for key in keys:
        value = (value or {}).get(key)
    return value


def _merge(target: dict[str, Any], patch: Mapping[str, Any]) -> None:
    for key, value in patch.items():
        if value is None:
            target.pop(key, None)
        elif isinstance(value, Mapping):
            _merge(target.setdefault(key, {}), value)
        else:
            target[key] = value
