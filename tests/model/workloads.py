"""Cilium's Helm release in the model's Kubernetes API, with a DaemonSet that users can delete."""

import base64
import gzip
import http
import json
from typing import Any

from .world import World

_DAEMON_SET = {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "cilium"}}
_PACKED = gzip.compress(json.dumps({"manifest": json.dumps(_DAEMON_SET)}).encode())
_REVISION = {
    "metadata": {"name": "cilium", "labels": {"version": "1", "status": "deployed"}},
    "data": {"release": base64.b64encode(base64.b64encode(_PACKED)).decode()},
}


def answer(world: World, method: str, parts: list[str], selector: str) -> tuple[int, Any] | None:
    """Status and body of a request about the release. None for all other requests."""
    match method, parts:
        case "GET", [*_, "secrets"] if selector.startswith("owner=helm,name=cilium"):
            return http.HTTPStatus.OK, {"items": [_REVISION]}
        case "GET", ["apis", "apps", "v1"]:
            kind = {"kind": "DaemonSet", "name": "daemonsets", "namespaced": True}
            return http.HTTPStatus.OK, {"resources": [kind]}
        case "GET", [*_, "daemonsets", "cilium"] if not world.has_cilium:
            return http.HTTPStatus.NOT_FOUND, {}
        case "GET", [*_, "daemonsets", "cilium"]:
            return http.HTTPStatus.OK, {**_DAEMON_SET, "status": {"observedGeneration": 1}}
        case "GET", ["apis", "apps", "v1", "daemonsets" | "deployments" | "statefulsets"]:
            # The model runs no pods of releases, so it has no rollout to wait for.
            return http.HTTPStatus.OK, {"items": []}
        case "POST", [*_, "daemonsets"]:
            world.has_cilium = True
            return http.HTTPStatus.CREATED, {}
    return None
