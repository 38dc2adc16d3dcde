"""Runs an application with a PDB, and monitors its availability while the cluster changes."""

import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field

from lab.repeating import repeated
from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from tests.lab.helpers.stacks import Stack

APPLICATION = "web"
SPARE_POOL = {
    "workerPools[0].name": "spare",
    "workerPools[0].count": 1,
    "workerPools[0].taints[0].key": "spare",
    "workerPools[0].taints[0].effect": "NoSchedule",
}
"""Settings of a pool of one worker that never runs the application."""

POLL_INTERVAL = 0.5
"""Seconds between polls, so that polling does not overload the machine."""

MAX_OUTAGE = 30.0
"""
Seconds without a response that count as an outage. An etcd election on a busy machine is shorter.
"""


@dataclass
class Availability:
    """The application's availability as a client observed it."""

    successful_polls: int = 0
    """Number of successful polls."""
    shortages: list[str] = field(default_factory=list)
    """The time and details of each API outage and each drop below the PDB's minimum."""


@contextmanager
def monitor_availability(
    stack: Stack, budget: int, *, max_outage: float = MAX_OUTAGE
) -> Iterator[Availability]:
    """
    Poll the application's available replicas through any control plane that responds.

    If none responds for more than `max_outage` seconds, that counts as an outage.
    """
    api = KubernetesApi(stack.outputs()["kubeconfig"], timeout=5)
    availability = Availability()
    last_response = time.monotonic()

    def shortage(description: str) -> None:
        availability.shortages.append(f"{time.strftime('%H:%M:%S')} {description}")

    def poll() -> None:
        nonlocal last_response
        try:
            available = _available(api)
        except ApiUnavailableError as error:
            gap = time.monotonic() - last_response
            if gap > max_outage:
                shortage(f"no answer for {gap:.1f} s: {error}")
        else:
            availability.successful_polls += 1
            last_response = time.monotonic()
            if available < budget:
                shortage(f"{available} available")

    with repeated(poll, POLL_INTERVAL):
        yield availability


def _available(api: KubernetesApi) -> int:
    (application,) = api.items(
        f"/apis/apps/v1/deployments?fieldSelector=metadata.name%3D{APPLICATION}"
    )
    return int(application["status"].get("availableReplicas", 0))


def run_application(stack: Stack, *, replicas: int, budget: int) -> None:
    """Start the application and wait until all of it is available."""
    stack.apply(deployment(replicas), disruption_budget(budget))
    stack.kubectl("rollout", "status", f"deployment/{APPLICATION}", "--timeout=180s")


def deployment(replicas: int) -> Mapping[str, object]:
    """The application, spread over the nodes as long as there are several."""
    labels = {"app": APPLICATION}
    spread = {
        "maxSkew": 1,
        "topologyKey": "kubernetes.io/hostname",
        "whenUnsatisfiable": "ScheduleAnyway",
        "labelSelector": {"matchLabels": labels},
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": APPLICATION, "namespace": "default"},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {
                    "topologySpreadConstraints": [spread],
                    "containers": [{"name": APPLICATION, "image": "registry.k8s.io/pause:3.10"}],
                },
            },
        },
    }


def run_large_pods(stack: Stack, name: str, replicas: int, memory: str, **spec: object) -> None:
    """Run a Deployment whose pods request this memory, and have these further fields."""
    labels = {"app": name}
    container = {"name": name, "image": "nginx", "resources": {"requests": {"memory": memory}}}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container], **spec}}
    stack.apply(
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": name, "namespace": "default"},
            "spec": {
                "replicas": replicas,
                "selector": {"matchLabels": labels},
                "template": template,
            },
        }
    )
    stack.kubectl("rollout", "status", f"deployment/{name}", "--timeout=180s")


def disruption_budget(available: int) -> Mapping[str, object]:
    """A PDB that keeps this many replicas available."""
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": {"name": APPLICATION, "namespace": "default"},
        "spec": {"minAvailable": available, "selector": {"matchLabels": {"app": APPLICATION}}},
    }
