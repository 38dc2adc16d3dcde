"""Tells whether the DaemonSet of Cilium's agents has rolled out."""

from typing import Final

from .api import KubernetesApi
from .helm_history import NAMESPACE

AGENTS: Final = f"/apis/apps/v1/namespaces/{NAMESPACE}/daemonsets/cilium"


def rollout_reason(api: KubernetesApi) -> str | None:
    """Return None if all agents are updated and available, or if there is no DaemonSet."""
    agents = api.call("GET", AGENTS)
    if not agents:
        return None
    status = agents.get("status") or {}
    if status.get("observedGeneration", 0) < agents["metadata"].get("generation", 0):
        return "its rollout has not begun"
    desired = status.get("desiredNumberScheduled", 0)
    ready = min(status.get("updatedNumberScheduled", 0), status.get("numberAvailable", 0))
    return None if ready >= desired else f"{ready} of {desired} new pods are ready"
