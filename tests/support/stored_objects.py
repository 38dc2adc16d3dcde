"""A fake Kubernetes API behind the real client. It stores objects by path."""

import base64
import gzip
import json
from collections.abc import Mapping
from typing import Any
from urllib.parse import unquote

import pytest
import yaml

from oxide_components.clients.kubernetes.api import KubernetesApi

SYSTEM = "/api/v1/namespaces/kube-system"
APPS = "/apis/apps/v1/namespaces/kube-system"

_KINDS = {
    "/api/v1": {"ConfigMap": True, "Secret": True},
    "/apis/apps/v1": {"DaemonSet": True, "Deployment": True},
    "/apis/batch/v1": {"Job": True},
    "/apis/rbac.authorization.k8s.io/v1": {"ClusterRole": False},
}
"""Whether each kind has a namespace."""


class StoredObjects:
    """Answers GET and POST for every `KubernetesApi` of a test. Workloads are ready at once."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.objects: dict[str, dict[str, Any]] = {}
        self.unreachable: set[str] = set()
        """The unreachable servers."""
        self.post_status = 201
        monkeypatch.setattr(KubernetesApi, "request_to", self._answer)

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
        pods |= {"numberReady": 2, "desiredNumberScheduled": 2}
        path = f"{collection}/{manifest['metadata']['name']}"
        self.objects[path] = {"spec": {}, "status": pods, **manifest}

    def _answer(
        self, server: str, method: str, url: str, body: Any = None, *_: object
    ) -> tuple[int, bytes]:
        if server in self.unreachable:
            raise TimeoutError("timed out")
        path, _, query = url.partition("?")
        if method == "POST":
            if self.post_status == 201:
                self.add(path, json.loads(json.dumps(body)))
            return self.post_status, b"{}"
        assert method == "GET"
        response: Any = self.objects.get(path)
        if path in _KINDS:
            kinds = _KINDS[path].items()
            resources = [
                {"kind": kind, "name": f"{kind.lower()}s", "namespaced": namespaced}
                for kind, namespaced in kinds
            ]
            response = {"resources": resources}
        elif not response and (path == "/readyz" or path.endswith("s")):
            items = [
                manifest
                for object_path, manifest in self.objects.items()
                if object_path.rpartition("/")[0] == path
            ]
            if path.endswith("/secrets"):
                selector = unquote(query).removeprefix("labelSelector=")
                items = [secret for secret in items if _matches(secret["metadata"], selector)]
            response = {"items": items}
        return (200, json.dumps(response).encode()) if response else (404, b"{}")


def _matches(metadata: Mapping[str, Any], selector: str) -> bool:
    labels = metadata.get("labels") or {}
    terms = (term.split("=") for term in selector.split(","))
    return all((labels.get(key.rstrip("!")) == value) != key.endswith("!") for key, value in terms)
