"""A check of the kubelet that runs on emulated and on real nodes."""

import json

from tests.lab.helpers.stacks import Stack


def assert_ready_is_restored(stack: Stack) -> None:
    """Reset a pod's Ready condition, as the node controller does if it saw the node not Ready."""
    namespace = "--namespace=kube-system"
    pod = stack.kubectl("get", "pods", namespace, "--selector=k8s-app=cilium", "-o=name").split()[0]
    reset = json.dumps({"status": {"conditions": [{"type": "Ready", "status": "False"}]}})
    stack.kubectl("patch", namespace, pod, "--subresource=status", f"--patch={reset}")

    stack.kubectl("wait", namespace, pod, "--for=condition=Ready", "--timeout=30s")
