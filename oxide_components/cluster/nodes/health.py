"""Read-only health checks for nodes. This module defines what "healthy" means."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import pairwise

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import server_url
from oxide_components.clients.kubernetes.nodes import KubeNode, not_ready_reason
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.resources import specs_by_id
from oxide_components.clients.talos.startup import startup_obstacle
from oxide_components.clients.talos.talosctl import Talosctl, ask
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.formats import go_yaml

from .view import NodeView

COMPONENTS = frozenset({"kube-apiserver", "kube-controller-manager", "kube-scheduler"})
"""The control plane components. Each runs as a static pod named `<component>-<node>`."""

_LEASE_INTERVAL = timedelta(seconds=9.5), timedelta(seconds=11)
"""Bounds for the time between a kubelet's lease renewals. A restart causes an irregular one."""

_TALOS_MARKS = "talos.dev/"
"""Prefix of the static pod annotations that hold the version of the pod's config."""


class Health:
    """
    Health checks that return the reason for a failure, or None if they pass.

    A node is *down* if it is not Ready, or if it is a control plane whose API server or etcd member
    is unhealthy. It is *healthy* if it is not down, its pod network is up, and its static pods run
    the current config. A node that has not finished booting (`clients/talos/boot`) is not down: it
    runs pods and votes, so it needs a drain, and must not hold up the repair of its peers.

    A check raises ApiUnavailableError or TalosError if it cannot query Kubernetes or Talos.
    """

    def __init__(
        self, talosctl: Talosctl, api: KubernetesApi, control_planes: Sequence[Endpoint]
    ) -> None:
        self._talosctl = talosctl
        self._api = api
        self._control_planes = {node.name: node for node in control_planes}

    def unhealthy_reason_of(
        self, name: str, node: KubeNode | None, boot_id: str = ""
    ) -> str | None:
        """Run all checks. With `boot_id`, a node is unhealthy until its kubelet reports that ID."""
        if node is None or not node.is_ready:
            return not_ready_reason(node)
        if boot_id and node.boot_id != boot_id:
            return "its kubelet has not reported since the restart"
        if node.no_network_reason or name not in self._control_planes:
            return node.no_network_reason
        return self.api_reason(name) or self.outdated_reason(name) or self.etcd_reason(name)

    def added_to(self, node: NodeView) -> NodeView:
        """Return the view with the state of a control plane's API server and etcd member."""
        if node.name not in self._control_planes or node.member:
            return node
        reason = self.api_reason(node.name)
        member = self.etcd_member(node.name)
        return replace(node, serves_api=reason is None, api_reason=reason or "", member=member)

    def has_failing_api(self, name: str) -> bool:
        return self._api.reports_failure(server_url(self._control_planes[name].address))

    def api_reason(self, name: str) -> str | None:
        return self._api.not_ready_reason(server_url(self._control_planes[name].address))

    def etcd_member(self, name: str) -> etcd.MemberStatus:
        return etcd.member_status(self._talosctl, self._control_planes[name])

    def etcd_reason(self, *names: str) -> str | None:
        """Check that these nodes are voting etcd members with one leader and no alarm."""
        nodes = [self._control_planes[name] for name in names]
        reasons = etcd.unhealthy_reasons(self._talosctl, nodes)
        return f"etcd: {'; '.join(reasons)}" if reasons else None

    def cause(self, machine: TalosNode) -> str:
        """Return the cause, if Talos shows any, of services or components that do not start."""
        return startup_obstacle(machine, is_control_plane=machine.name in self._control_planes)

    def sign_of_life(self, name: str, reported_at: str | None = None) -> Callable[[], str | None]:
        """
        Return a check that passes once the kubelet has renewed its lease since the first poll.

        Ready is no proof: it stays true for most of a minute after a kubelet loses its connection.
        A crash-looping kubelet also renews its lease at each start. So if a change can restart the
        kubelet, pass `reported_at`, the time of its last status update: the check then requires a
        newer update, or three regular renewals.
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

    def outdated_reason(self, name: str) -> str | None:
        """Check that a control plane's static pods exist, are ready and run the current config."""
        node = self._control_planes[name]
        listing = ask(self._talosctl, node, "get", "staticpods", "-o", "yaml", timeout=30)
        for component, manifest in specs_by_id(go_yaml.load_all(listing)).items():
            if component not in COMPONENTS:
                continue
            pod = self._api.pod("kube-system", f"{component}-{name}")
            if pod is None:
                return f"{component} is not up"
            wanted = Pod(manifest).annotations
            marks = [mark for mark in wanted if mark.startswith(_TALOS_MARKS)]
            if any(wanted[mark] != pod.annotations.get(mark) for mark in marks):
                return f"{component} has not restarted yet"
            if not pod.has_condition("Ready"):
                return f"{component} is not ready"
        return None


def _is_regular(leases: Sequence[str | None]) -> bool:
    """Return whether the last three lease renewals show a kubelet that has not restarted."""
    times = [datetime.fromisoformat(lease) for lease in leases[-3:] if lease]
    low, high = _LEASE_INTERVAL
    return len(times) == 3 and all(low < later - time < high for time, later in pairwise(times))
