"""Typed accessors for Kubernetes Services and the pods behind them."""

from datetime import datetime, timedelta
from typing import Final
from urllib.parse import quote

from .api import KubernetesApi
from .drain import is_finished
from .fields import Json as Pod
from .fields import field, flag, is_present, text, text_map
from .kube_object import KubeObject
from .objects import readiness_changed_at, ready_condition

_LONGEST_START: Final = timedelta(minutes=2)

_LONGEST_PENDING: Final = timedelta(minutes=15)
"""Covers a pod that stays Pending until a rebooted node is back."""


class Service(KubeObject):
    plural = "services"

    type = text("spec.type")
    selector = text_map("spec.selector")
    cluster_ip = text("spec.clusterIP")
    has_address = flag("status.loadBalancer.ingress")
    balancer_ips = field(
        "status.loadBalancer.ingress",
        lambda entries: [str(entry["ip"]) for entry in entries or () if entry.get("ip")],
    )
    _has_balancer_class = is_present("spec.loadBalancerClass")
    _traffic_policy = text("spec.externalTrafficPolicy")

    @property
    def has_balancer(self) -> bool:
        """A Service with a loadBalancerClass belongs to a controller other than Hetzner's."""
        return self.type == "LoadBalancer" and not self._has_balancer_class

    @property
    def is_local(self) -> bool:
        """Whether only nodes with its pods serve it. All nodes serve a Gateway."""
        return self._traffic_policy == "Local" and bool(self.selector)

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
    return api.all(Service)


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
