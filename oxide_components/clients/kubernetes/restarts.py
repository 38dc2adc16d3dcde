"""
Restart system pods after the Kubernetes CA has changed.

During a CA rotation, Talos gives pods only the CA that currently issues certificates, not both the
old and the new one. Most programs read that CA only at startup. A pod that calls the Kubernetes API
therefore has to restart after the API servers have switched to the new CA.
"""

import hashlib
from typing import Final

from oxide_components.errors import listed

from . import cilium_agents
from .api import MERGE_PATCH, KubernetesApi
from .helm_history import NAMESPACE
from .kinds import ConfigMap
from .pods import Pod
from .workloads import DaemonSet, Deployment

_APPS: Final = f"/apis/apps/v1/namespaces/{NAMESPACE}"
_RESTARTED_FOR: Final = "oxide/restarted-for-ca"

_AWAITED: Final = ("daemonsets/cilium", "deployments/cilium-operator", "deployments/coredns")
"""
The workloads that Oxide waits for after restarting them, because other pods depend on them.

Oxide does not wait for the other workloads in kube-system, because they may already have been
broken before the restart.
"""

_WITHOUT_API: Final = ("daemonsets/cilium-envoy",)
"""
Workloads that are not restarted after a CA change. Cilium's Envoy proxy never calls the Kubernetes
API, and restarting it would interrupt user traffic.
"""


def unpublished_reason(api: KubernetesApi, authority: str) -> str | None:
    """
    Return None if the ConfigMap `kube-root-ca.crt` in kube-system contains the CA certificate
    `authority`, so that new pods trust it. Otherwise return a message that says it is missing.
    """
    config_map = api.get(ConfigMap, "kube-root-ca.crt", NAMESPACE)
    has_it = config_map and authority.strip() in config_map.data.get("ca.crt", "")
    return None if has_it else "the ConfigMap kube-root-ca.crt does not contain the new CA yet"


def workloads(api: KubernetesApi) -> list[str]:
    """Return the Deployments and DaemonSets in kube-system to restart, in the order of restart."""
    names = {
        f"{kind.plural}/{workload.name}"
        for kind in (Deployment, DaemonSet)
        for workload in api.all(kind, NAMESPACE)
    }
    return [
        *(name for name in _AWAITED if name in names),
        *sorted(names - {*_AWAITED, *_WITHOUT_API}),
    ]


def restart(api: KubernetesApi, name: str, authority: str) -> str | None:
    """
    Restart a workload in kube-system, so that its pods load the CA certificate `authority`.

    Repeated calls with the same CA restart the workload only once, so this function can be polled.
    It returns a message while the new pods are not ready, and None once they are. For workloads
    other than Cilium and CoreDNS, it returns None without checking the pods.
    """
    annotations = {_RESTARTED_FOR: hashlib.sha256(authority.encode()).hexdigest()[:16]}
    patch = {"spec": {"template": {"metadata": {"annotations": annotations}}}}
    workload = api.call("PATCH", f"{_APPS}/{name}", patch, MERGE_PATCH)
    if workload is None or name not in _AWAITED:
        return None
    if name == "daemonsets/cilium":
        return cilium_agents.rollout_reason(api)
    deployment = Deployment(workload)
    if not deployment.is_observed:
        return "its controller has not seen the restart"
    wanted = min(deployment.desired, 1)
    old = deployment.existing - deployment.updated
    ready = max(deployment.available - old, 0)
    return None if ready >= wanted else f"{ready} of {wanted} new pods are ready"


def restart_advice(api: KubernetesApi) -> str | None:
    """
    Return a message that advises the user to restart the pods outside kube-system that have a
    service account token, and so can call the Kubernetes API. Return None if there are no such
    pods.
    """
    pods = api.all(Pod, fields=f"metadata.namespace!={NAMESPACE}")
    namespaces = sorted({pod.namespace for pod in pods if _has_token(pod)})
    if not namespaces:
        return None
    return (
        f"Restart the pods that call the Kubernetes API in {listed(namespaces, 20)}, such as "
        f"operators and ingress controllers: `kubectl -n {namespaces[0]} rollout restart deployment`"
    )


def _has_token(pod: Pod) -> bool:
    has_volume = any(volume.name.startswith("kube-api-access") for volume in pod.volumes)
    return has_volume and pod.phase == "Running"
