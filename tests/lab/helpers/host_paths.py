"""Pods with a `hostPath` in a user volume. Only the writer can lose its data in a drain."""

from typing import Any

from .stacks import Stack

NAMESPACE = "disks"


def run_pods(stack: Stack) -> str:
    """Start the pods, and return the writer's node."""
    labels = {"pod-security.kubernetes.io/enforce": "privileged"}
    metadata = {"name": NAMESPACE, "labels": labels}
    stack.apply(
        {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata},
        _workload("Deployment", "writer"),
        _workload("Deployment", "reader", is_read_only=True),
        _workload("DaemonSet", "collector"),
    )
    node = node_of_writer(stack)
    stack.apply(_longhorn_manager(stack, node))
    stack.kubectl("-n", NAMESPACE, "wait", "pod", "--all", "--for=condition=Ready", "--timeout=2m")
    return node


def node_of_writer(stack: Stack) -> str:
    stack.kubectl("-n", NAMESPACE, "rollout", "status", "deployment/writer", "--timeout=2m")
    where = "jsonpath={.items[*].spec.nodeName}"
    (node,) = set(
        stack.kubectl("-n", NAMESPACE, "get", "pods", "-lapp=writer", "-o", where).split()
    )
    return node


def _pod_spec(path: str, *, is_read_only: bool = False) -> dict[str, Any]:
    mount = {"name": "data", "mountPath": "/data", "readOnly": is_read_only}
    container = {"name": "main", "image": "registry.k8s.io/pause:3.10", "volumeMounts": [mount]}
    return {"containers": [container], "volumes": [{"name": "data", "hostPath": {"path": path}}]}


def _workload(kind: str, name: str, *, is_read_only: bool = False) -> dict[str, Any]:
    spec = _pod_spec("/var/mnt/data", is_read_only=is_read_only)
    template = {"metadata": {"labels": {"app": name}}, "spec": spec}
    return {
        "apiVersion": "apps/v1",
        "kind": kind,
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {"selector": {"matchLabels": {"app": name}}, "template": template},
    }


def _longhorn_manager(stack: Stack, node: str) -> dict[str, Any]:
    """Longhorn creates such pods with a `nodeName`. A ConfigMap stands in for its own kinds."""
    create = "create", "configmap", "manager", "-o", "jsonpath={.metadata.uid}"
    uid = stack.kubectl("-n", NAMESPACE, *create)
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "manager", "uid": uid}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": "manager",
            "namespace": NAMESPACE,
            "ownerReferences": [{**owner, "controller": True}],
        },
        "spec": {"nodeName": node, **_pod_spec("/var/mnt/longhorn")},
    }
