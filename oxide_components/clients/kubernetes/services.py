"""The Service."""

from .fields import field, flag, is_present, text, text_map
from .kube_object import KubeObject
from .pods import Pod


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
        has_labels = bool(self.selector) and self.selector.items() <= pod.labels.items()
        return has_labels and pod.namespace == self.namespace
