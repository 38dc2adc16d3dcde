"""Decides whether a volume may be mounted. A detach could then corrupt it."""

from collections.abc import Iterator

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.drain import is_finished
from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.clients.kubernetes.services import node_of
from oxide_components.clients.kubernetes.stale_nodes import is_stale
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER
from oxide_components.common.formats.paths import list_at

from .comparison import Comparison, claim_of
from .inventory import Manifest


def other_user(comparison: Comparison, volume: BoundVolume) -> str | None:
    """Name a user of the volume whose mount Kubernetes cannot report."""
    server = comparison.server_of(volume)
    if server and comparison.is_used_elsewhere(volume):
        return f"server {server.id} outside this cluster"
    return f"Talos on {server.name}" if server and comparison.is_data_disk(volume) else None


def is_on_outdated_worker(comparison: Comparison, volume: BoundVolume) -> bool:
    """Such a worker can run pods that the snapshot lacks, and does not report their mounts."""
    server = comparison.server_of(volume)
    if server is None or server.status == "off":
        return False
    return comparison.node_names.get(server.id) in comparison.outdated_workers


def mount_reason(comparison: Comparison, volume: BoundVolume) -> str | None:
    """Return why the volume may be mounted, now or soon. A detach could then corrupt it."""
    server = comparison.server_of(volume)
    if server is None or server.status == "off":
        return None
    if user := other_user(comparison, volume):
        return f"{user} may use it"
    name = comparison.node_names[server.id]
    if not _reports_status(comparison, name):
        return f"{name} is not Ready, and may use it"
    mounts = list_at(comparison.kubernetes.nodes[name].raw, "status.volumesInUse")
    if f"kubernetes.io/csi/{CSI_DRIVER}^{volume.id}" in mounts:
        return f"{name} still uses it"
    for pod in _pods_of(comparison, volume):
        is_staying = "deletionTimestamp" not in pod["metadata"]
        if node_of(pod) == name:
            return f"pod {qualified_name(pod)} is on {name}"
        if not (is_staying and _reports_status(comparison, node_of(pod))):
            return f"pod {qualified_name(pod)} has not settled on a Ready node"
    return None


def _reports_status(comparison: Comparison, name: str) -> bool:
    node = comparison.kubernetes.nodes.get(name)
    server = comparison.hetzner.nodes.get(name)
    if node is None or server is None or is_stale(node, server.id):
        return False
    return node.is_ready and comparison.kubernetes.has_current_lease.get(name, True)


def _pods_of(comparison: Comparison, volume: BoundVolume) -> Iterator[Manifest]:
    kubernetes = comparison.kubernetes
    for pv in kubernetes.pvs.get(str(volume.id), ()):
        claim = kubernetes.claims.get(claim_of(pv))
        if claim and claim["spec"].get("volumeName") in (None, qualified_name(pv)):
            yield from (pod for pod in kubernetes.consumers[claim_of(pv)] if not is_finished(pod))
