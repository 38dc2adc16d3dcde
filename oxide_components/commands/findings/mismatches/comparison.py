"""The data that the checks of this package compare."""

from collections.abc import Mapping
from dataclasses import dataclass

from hcloud.servers import BoundServer
from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.stale_nodes import is_stale
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.commands.survey.inventory import (
    HetznerInventory,
    KubernetesInventory,
    Manifest,
)
from oxide_components.provider.teardown.cloud_cleanup import ClusterNetwork


@dataclass(frozen=True, kw_only=True)
class Comparison:
    cluster: RecordedCluster
    network: ClusterNetwork
    node_names: Mapping[int, str]
    """The cluster's nodes by server ID."""
    hetzner: HetznerInventory
    kubernetes: KubernetesInventory

    def server_of(self, volume: BoundVolume) -> BoundServer | None:
        server_id = volume.server.id if volume.server else None
        return self.hetzner.servers.get(server_id) if server_id else None

    def stale_nodes(self) -> list[str]:
        """Return the Ready nodes that have the provider ID of an earlier server."""
        ready = {name: node for name, node in self.kubernetes.nodes.items() if node.is_ready}
        return [name for id_, name in self.node_names.items() if is_stale(ready.get(name), id_)]

    def is_used_elsewhere(self, volume: BoundVolume) -> bool:
        """Return whether a running server outside the cluster has the volume."""
        server = self.server_of(volume)
        return bool(server and server.status != "off" and server.id not in self.node_names)


def claim_of(pv: Manifest) -> str:
    """Return the `namespace/name` of the PVC that a PV is bound to or reserved for, or ""."""
    reference = pv["spec"].get("claimRef")
    return f"{reference.get('namespace')}/{reference.get('name')}" if reference else ""
