"""The one meaning of a healthy node. Nothing here changes the cluster."""

from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from itertools import pairwise

from oxide_components.facts.nodes import Endpoint
from oxide_components.formats import go_yaml
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.kubernetes.kubeconfig import server_url
from oxide_components.kubernetes.objects import KubeNode, not_ready_reason, ready_condition
from oxide_components.talos import etcd
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.startup import startup_obstacle
from oxide_components.talos.talosctl import Talosctl, ask

COMPONENTS = frozenset({"kube-apiserver", "kube-controller-manager", "kube-scheduler"})
"""Static pods of a control plane, each named after its component and its node."""

_LEASE_INTERVAL = timedelta(seconds=9.5), timedelta(seconds=11)
"""Time between two lease renewals of a running kubelet. A starting kubelet renews at once."""

_TALOS_MARKS = "talos.dev/"
"""Prefix of the annotations with the version of the settings that a static pod runs with."""


class Health:
    """
    Health checks for the nodes of one cluster. Each returns a reason, or None if the check passes.

    A node is *down* if it is not Ready, or if it is a control plane whose API server or etcd member
    does not serve. It is *healthy* if it is not down, its pods have a network, and its static pods
    run with the current config.

    If the answer is unknown, a check raises ApiUnavailableError or TalosError.
    """

    def __init__(
        self, talosctl: Talosctl, api: KubernetesApi, control_planes: Sequence[Endpoint]
    ) -> None:
        self._talosctl, self._api = talosctl, api
        self._control_planes = {node.name: node for node in control_planes}

    def unhealthy_reason(self, name: str, boot_id: str = "") -> str | None:
        """Check a node. With `boot_id`, its kubelet must have reported from that boot."""
        return self.unhealthy_reason_of(name, self._api.node(name), boot_id)

    def unhealthy_reason_of(
        self, name: str, node: KubeNode | None, boot_id: str = ""
    ) -> str | None:
        """The same for a Node object that the caller has read."""
        if node is None or not node.is_ready:
            return not_ready_reason(node)
        if boot_id and node.boot_id != boot_id:
            return "its kubelet has not reported since the restart"
        if node.no_network_reason or name not in self._control_planes:
            return node.no_network_reason
        return self.api_reason(name) or self._outdated_reason(name) or self.etcd_reason(name)

    def api_reason(self, name: str) -> str | None:
        """Check the API server of a control plane."""
        return self._api.not_ready_reason(server_url(self._control_planes[name].public_address))

    def etcd_reason(self, *names: str) -> str | None:
        """Check that these control planes are voting members with the same leader."""
        nodes = [self._control_planes[name] for name in names]
        reasons = etcd.unhealthy_reasons(self._talosctl, nodes)
        return f"etcd: {'; '.join(reasons)}" if reasons else None

    def cause(self, machine: TalosNode) -> str:
        """Return what Talos shows of why a node has not started. Empty if it shows nothing."""
        return startup_obstacle(machine, is_control_plane=machine.name in self._control_planes)

    def sign_of_life(self, name: str, reported_at: str | None = None) -> Callable[[], str | None]:
        """
        Return a check that passes when the kubelet has renewed its lease since the first call.

        A node whose kubelet is cut off stays Ready for most of a minute.

        Args:
            reported_at: For a change that can restart the kubelet, its last status report before
                the change. A kubelet in a crash loop renews its lease at each start, so the check
                then needs a new report, or three renewals at the regular interval.
        """
        leases: list[str | None] = []

        def reason() -> str | None:
            if reported_at and (node := self._api.node(name)) and node.reported_at != reported_at:
                return None
            if (lease := self._api.last_report(name)) not in leases:
                leases.append(lease)
            is_alive = _is_regular(leases) if reported_at else len(leases) > 1
            return None if is_alive else "its kubelet has not reported since the change"

        return reason

    def _outdated_reason(self, name: str) -> str | None:
        """Check that the static pods are ready, and are those that Talos has rendered last."""
        node = self._control_planes[name]
        listing = ask(self._talosctl, node, "get", "staticpods", "-o", "yaml", timeout=30)
        for document in go_yaml.load_all(listing):
            component = document["metadata"]["id"]
            if component not in COMPONENTS:
                continue
            pod = self._api.pod("kube-system", f"{component}-{name}")
            if pod is None:
                return f"{component} is not up"
            carried = pod["metadata"].get("annotations") or {}
            wanted = document["spec"].get("metadata", {}).get("annotations") or {}
            marks = [mark for mark in wanted if mark.startswith(_TALOS_MARKS)]
            if any(wanted[mark] != carried.get(mark) for mark in marks):
                return f"{component} has not restarted yet"
            if ready_condition(pod).get("status") != "True":
                return f"{component} is not ready"
        return None


def _is_regular(leases: Sequence[str | None]) -> bool:
    """Whether a kubelet has renewed its last three leases without a restart between them."""
    times = [datetime.fromisoformat(lease) for lease in leases[-3:] if lease]
    low, high = _LEASE_INTERVAL
    return len(times) == 3 and all(low < later - time < high for time, later in pairwise(times))
