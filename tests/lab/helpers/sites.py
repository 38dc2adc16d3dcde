"""Sites behind load balancers, each with two slow replicas and no PDB."""

import json
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager

from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import Stack
from tests.support.site_requests import requesting, responds

POLICIES = ("Cluster", "Local")
WARNING = "Requests may fail"

QUICK_CHECKS = {
    "load-balancer.hetzner.cloud/health-check-interval": "3s",
    "load-balancer.hetzner.cloud/health-check-timeout": "3s",
}

_PORT = 8080
"""Only root could listen on port 80."""


def deploy_sites(stack: Stack, node: str, annotations: Mapping[str, str] | None = None) -> None:
    """Deploy a site for each traffic policy, with all pods on one node, as after a drain."""
    others = [name for name in stack.nodes() if name != node]
    stack.kubectl("cordon", *others)
    for policy in POLICIES:
        stack.apply(_deployment(policy.lower()))
    stack.kubectl("wait", "--for=condition=Available", "deployments", "-l=site", "--timeout=3m")
    stack.kubectl("uncordon", *others)
    for policy in POLICIES:
        stack.apply(_service(policy, annotations or {}))
    await_sites(stack)


def await_sites(stack: Stack) -> None:
    def respond() -> bool:
        addresses = _addresses(stack).values()
        return len(addresses) == len(POLICIES) and all(map(responds, addresses))

    eventually("the sites respond", respond)


def delete_sites(stack: Stack) -> None:
    stack.kubectl("delete", "services,deployments,pdb", "-l=site", "--cascade=foreground")


@contextmanager
def no_failed_request(stack: Stack) -> Iterator[None]:
    start = time.monotonic()
    with ExitStack() as clients:
        results = {
            name: clients.enter_context(requesting(address))
            for name, address in _addresses(stack).items()
        }
        yield
    for name, requests in results.items():
        print(f"policy {name}, {time.monotonic() - start:.0f} s: {requests}")
        assert requests.sent > 0
    assert [requests.failed for requests in results.values()] == [0] * len(POLICIES)


def _addresses(stack: Stack) -> dict[str, str]:
    services = json.loads(stack.kubectl("get", "services", "-l=site", "-o=json"))["items"]
    return {
        service["metadata"]["name"]: f"{ingress[0]['ip']}:{_PORT}"
        for service in services
        if (ingress := service["status"]["loadBalancer"].get("ingress"))
    }


def _deployment(name: str) -> dict[str, object]:
    labels = {"site": name}
    template = {
        "metadata": {"labels": labels, "annotations": {"lab.oxide/pod-time": "8s"}},
        "spec": {"containers": [{"name": "site", "image": "registry.k8s.io/pause:3.10"}]},
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "labels": labels},
        "spec": {"replicas": 2, "selector": {"matchLabels": labels}, "template": template},
    }


def _service(policy: str, annotations: Mapping[str, str]) -> dict[str, object]:
    labels = {"site": policy.lower()}
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": policy.lower(), "labels": labels, "annotations": annotations},
        "spec": {
            "type": "LoadBalancer",
            "externalTrafficPolicy": policy,
            "selector": labels,
            "ports": [{"port": _PORT}],
        },
    }
