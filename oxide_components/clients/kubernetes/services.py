"""Typed accessors for Kubernetes Services and the pods behind them."""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any, Final
from urllib.parse import quote

from .api import KubernetesApi
from .drain import is_finished
from .objects import qualified_name, readiness_changed_at, ready_condition
from .scheduling import Pod

_LONGEST_START: Final = timedelta(minutes=2)

_LONGEST_PENDING: Final = timedelta(minutes=15)
"""Covers a pod that stays Pending until a rebooted node is back."""


class Service:
    def __init__(self, raw: Mapping[str, Any]) -> None:
        metadata = raw["metadata"]
        spec = raw["spec"]
        self.name = qualified_name(raw)
        self.namespace: str = metadata["namespace"]
        self.uid: str = metadata["uid"]
        self.annotations: Mapping[str, str] = metadata.get("annotations") or {}
        self.selector: Mapping[str, str] = spec.get("selector") or {}
        self.has_balancer = spec.get("type") == "LoadBalancer" and "loadBalancerClass" not in spec
        self.is_local = spec.get("externalTrafficPolicy") == "Local" and bool(self.selector)
        """Whether only nodes with its pods serve it. All nodes serve a Gateway."""

    def selects(self, pod: Pod) -> bool:
        metadata = pod["metadata"]
        labels = metadata.get("labels") or {}
        has_labels = bool(self.selector) and self.selector.items() <= labels.items()
        return has_labels and metadata["namespace"] == self.namespace

    def pods(self, api: KubernetesApi) -> list[Pod]:
        """Return one pod for each replica, also a Pending one, which the EndpointSlices omit."""
        selector = quote(",".join(f"{key}={value}" for key, value in self.selector.items()))
        pods = api.items(f"/api/v1/namespaces/{self.namespace}/pods?labelSelector={selector}")
        return [pod for pod in pods if not (is_finished(pod) or _is_replaced(pod))]


def list_services(api: KubernetesApi) -> list[Service]:
    return [Service(service) for service in api.items("/api/v1/services")]


def node_of(pod: Pod) -> str:
    """Return the name of the pod's node, or "" if it is not scheduled."""
    return str(pod["spec"].get("nodeName", ""))


def is_serving(pod: Pod) -> bool:
    return ready_condition(pod).get("status") == "True" and not _is_terminating(pod)


def is_coming(pod: Pod, now: datetime) -> bool:
    """Return whether the replica is Ready, terminating or starting, and not long broken."""
    limit = _LONGEST_PENDING if pod["status"].get("phase") == "Pending" else _LONGEST_START
    return is_serving(pod) or _is_terminating(pod) or now - readiness_changed_at(pod) < limit


def _is_terminating(pod: Pod) -> bool:
    return "deletionTimestamp" in pod["metadata"]


def _is_replaced(pod: Pod) -> bool:
    """A StatefulSet, and an operator that reuses names, waits until the old pod is gone."""
    owners = pod["metadata"].get("ownerReferences") or ()
    return _is_terminating(pod) and any(owner["kind"] == "ReplicaSet" for owner in owners)
