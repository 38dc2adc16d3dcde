"""Tells whether the DaemonSet of Cilium's agents has rolled out."""

from typing import Final

from .api import KubernetesApi
from .helm_history import NAMESPACE
from .workloads import DaemonSet

AGENTS: Final = f"{DaemonSet.collection(NAMESPACE)}/cilium"


def rollout_reason(api: KubernetesApi) -> str | None:
    """Return None if all agents are updated and available, or if there is no DaemonSet."""
    if not (agents := api.get(DaemonSet, "cilium", NAMESPACE)):
        return None
    if not agents.is_observed:
        return "its rollout has not begun"
    ready = min(agents.updated, agents.available)
    return None if ready >= agents.desired else f"{ready} of {agents.desired} new pods are ready"
