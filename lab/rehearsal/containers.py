"""Adapts a user's manifests for real nodes: keeps the containers, drops cluster-specific parts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

Object = dict[str, Any]

_LEFT_OUT = frozenset(
    [
        "ControllerRevision",
        "Endpoints",
        "EndpointSlice",
        "Event",
        "Lease",
        "Namespace",
        "Node",
        "PersistentVolume",
        "PersistentVolumeClaim",
        "Pod",
        "ReplicaSet",
    ]
)
"""Omitted kinds: objects that Kubernetes creates, and volumes, which become an emptyDir."""

_OF_THE_API = ("clusterIP", "clusterIPs", "healthCheckNodePort", "loadBalancerClass")
"""Service fields that the original cluster's API server assigned."""

_WAITS = {"image": "lab/box:1", "command": ["/bin/wait"]}


def fitted(one: Object, replaced: set[str]) -> Object:
    """
    Returns an object adapted for the lab, or an empty dict if the lab does not need it.

    Args:
        replaced: Collects the images whose registry is unreachable. An idle placeholder container
            replaces them.
    """
    metadata = one["metadata"]
    is_made = "ownerReferences" in metadata or metadata["name"] == "kube-root-ca.crt"
    if one["kind"] in _LEFT_OUT or metadata.get("namespace") == "kube-system" or is_made:
        return {}
    found = {key: value for key, value in one.items() if key != "status"}
    kept = ("name", "namespace", "labels")
    found["metadata"] = {key: metadata[key] for key in kept if key in metadata}
    spec = found.get("spec") or {}
    if one["kind"] == "Service":
        found["spec"] = {key: value for key, value in spec.items() if key not in _OF_THE_API}
        # Load balancers cannot reach real nodes.
        if spec.get("type") == "LoadBalancer":
            found["spec"]["type"] = "NodePort"
    for pod in _pods(spec):
        _fit_pod(pod, replaced)
    return found


def _pods(spec: Object) -> Iterator[Object]:
    """Adapts the pod template of a Deployment, StatefulSet or CronJob."""
    spec = (spec.get("jobTemplate") or {}).get("spec") or spec
    if "template" in spec:
        pod = spec["template"]["spec"]
        pod.setdefault("volumes", []).extend(
            {"name": one["metadata"]["name"], "emptyDir": {}}
            for one in spec.pop("volumeClaimTemplates", ())
        )
        yield pod


def _fit_pod(pod: Object, replaced: set[str]) -> None:
    # The lab has no credentials for private registries.
    pod.pop("imagePullSecrets", None)
    pod["volumes"] = [
        {"name": one["name"], "emptyDir": {}} if "persistentVolumeClaim" in one else one
        for one in pod.get("volumes") or ()
    ]
    # Drop init containers with unreachable images: an idle placeholder would never finish.
    before = [one for one in pod.pop("initContainers", None) or () if _is_there(one, replaced)]
    pod["initContainers"] = before
    pod["containers"] = [
        one
        if _is_there(one, replaced)
        else {**{key: one[key] for key in ("name", "resources") if key in one}, **_WAITS}
        for one in pod["containers"]
    ]


def _is_there(container: Object, replaced: set[str]) -> bool:
    image = container["image"]
    if _is_reached(_registry(image)):
        return True
    replaced.add(image)
    return False


def _registry(image: str) -> str:
    first, slash, _ = image.partition("/")
    return first if slash and re.search(r"[.:]|^localhost$", first) else "registry-1.docker.io"


@cache
def _is_reached(registry: str) -> bool:
    try:
        with urlopen(f"https://{registry}/v2/", timeout=5):
            return True
    except HTTPError:
        # A registry that requires authentication is reachable.
        return True
    except OSError:
        return False
