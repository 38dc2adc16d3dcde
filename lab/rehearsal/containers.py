"""Adapts a user's manifests for real nodes: keeps the containers, drops cluster-specific parts."""

import re
from collections.abc import Iterator
from functools import cache
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

Object = dict[str, Any]

_OMITTED_KINDS = frozenset(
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

_ASSIGNED_SERVICE_FIELDS = ("clusterIP", "clusterIPs", "healthCheckNodePort", "loadBalancerClass")
"""Service fields that the original cluster's API server assigned."""

_IDLE_CONTAINER = {"image": "lab/box:1", "command": ["/bin/wait"]}


def adapt_to_lab(manifest: Object, replaced: set[str]) -> Object:
    """
    Returns an object adapted for the lab, or an empty dict if the lab does not need it.

    Args:
        replaced: Collects the images whose registry is unreachable. An idle placeholder container
            replaces them.
    """
    metadata = manifest["metadata"]
    is_generated = "ownerReferences" in metadata or metadata["name"] == "kube-root-ca.crt"
    if (
        manifest["kind"] in _OMITTED_KINDS
        or metadata.get("namespace") == "kube-system"
        or is_generated
    ):
        return {}
    adapted = {key: value for key, value in manifest.items() if key != "status"}
    kept = ("name", "namespace", "labels")
    adapted["metadata"] = {key: metadata[key] for key in kept if key in metadata}
    spec = adapted.get("spec") or {}
    if manifest["kind"] == "Service":
        adapted["spec"] = {
            key: value for key, value in spec.items() if key not in _ASSIGNED_SERVICE_FIELDS
        }
        # Load balancers cannot reach real nodes.
        if spec.get("type") == "LoadBalancer":
            adapted["spec"]["type"] = "NodePort"
    for pod in _pods(spec):
        _adapt_pod(pod, replaced)
    return adapted


def _pods(spec: Object) -> Iterator[Object]:
    """Adapts the pod template of a Deployment, StatefulSet or CronJob."""
    spec = (spec.get("jobTemplate") or {}).get("spec") or spec
    if "template" in spec:
        pod = spec["template"]["spec"]
        pod.setdefault("volumes", []).extend(
            {"name": claim["metadata"]["name"], "emptyDir": {}}
            for claim in spec.pop("volumeClaimTemplates", ())
        )
        yield pod


def _adapt_pod(pod: Object, replaced: set[str]) -> None:
    # The lab has no credentials for private registries.
    pod.pop("imagePullSecrets", None)
    pod["volumes"] = [
        {"name": volume["name"], "emptyDir": {}} if "persistentVolumeClaim" in volume else volume
        for volume in pod.get("volumes") or ()
    ]
    # Drop init containers with unreachable images: an idle placeholder would never finish.
    init_containers = [
        container
        for container in pod.pop("initContainers", None) or ()
        if _can_pull(container, replaced)
    ]
    pod["initContainers"] = init_containers
    pod["containers"] = [
        container
        if _can_pull(container, replaced)
        else {
            **{key: container[key] for key in ("name", "resources") if key in container},
            **_IDLE_CONTAINER,
        }
        for container in pod["containers"]
    ]


def _can_pull(container: Object, replaced: set[str]) -> bool:
    image = container["image"]
    if _is_reachable(_registry(image)):
        return True
    replaced.add(image)
    return False


def _registry(image: str) -> str:
    first, slash, _ = image.partition("/")
    return first if slash and re.search(r"[.:]|^localhost$", first) else "registry-1.docker.io"


@cache
def _is_reachable(registry: str) -> bool:
    try:
        with urlopen(f"https://{registry}/v2/", timeout=5):
            return True
    except HTTPError as error:
        error.close()
        # A registry that requires authentication is reachable.
        return True
    except OSError:
        return False
