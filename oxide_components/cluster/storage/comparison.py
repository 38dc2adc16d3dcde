"""The data that `oxide diagnose` and `oxide reconnect` compare."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Self

from hcloud.servers import BoundServer
from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.hetzner.cluster_network import ClusterNetwork
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.commands.survey.outdated_workers import (
    Restore,
    RunningNode,
    is_refresh_due,
    last_restore,
    outdated_workers,
    running_nodes,
)
from oxide_components.engine.properties import load
from oxide_components.errors import OxideError

from .inventory import HetznerInventory, KubernetesInventory, Manifest, StateInventory


@dataclass(frozen=True, kw_only=True)
class Assumptions:
    """What no API shows, and only the user can state."""

    wanted_volumes: Collection[str] = ()
    """The IDs of the volumes that their PVCs should get."""
    is_restored: bool = False


@dataclass(frozen=True, kw_only=True)
class Comparison:
    cluster: RecordedCluster
    network: ClusterNetwork
    state: StateInventory
    hetzner: HetznerInventory
    kubernetes: KubernetesInventory
    assumptions: Assumptions
    restore: Restore | None
    outdated_workers: Mapping[str, RunningNode]
    """The workers that ran, and had not booted since the restore, when Talos was asked."""

    @classmethod
    def of(
        cls, cluster: RecordedCluster, api: KubernetesApi, assumptions: Assumptions | None = None
    ) -> Self:
        assumptions = assumptions or Assumptions()
        hetzner = _hetzner_inventory(cluster)
        restore = last_restore(cluster, hetzner.nodes, is_restored=assumptions.is_restored)
        # Ask Talos first, so that Kubernetes' objects are the more recent.
        outdated = {}
        if restore:
            registered = {node.name for node in api.list_nodes()}
            nodes = running_nodes(cluster, hetzner.nodes, registered)
            outdated = outdated_workers(cluster, nodes, restore)
        return cls(
            cluster=cluster,
            network=load(ClusterNetwork, cluster.inputs("CloudCleanup")[0]),
            state=StateInventory(cluster),
            hetzner=hetzner,
            kubernetes=KubernetesInventory(api),
            assumptions=assumptions,
            restore=restore,
            outdated_workers=outdated,
        )

    def current(self, api: KubernetesApi) -> Self:
        return self.with_current_hetzner().with_current_kubernetes(api)

    def with_current_hetzner(self) -> Self:
        hetzner = _hetzner_inventory(self.cluster)
        running = {name for name, server in hetzner.nodes.items() if server.status != "off"}
        return replace(self, hetzner=hetzner).without_outdated(
            self.outdated_workers.keys() - running
        )

    def with_current_kubernetes(self, api: KubernetesApi) -> Self:
        return replace(self, kubernetes=KubernetesInventory(api))

    def without_outdated(self, names: Collection[str]) -> Self:
        remaining = {
            name: worker for name, worker in self.outdated_workers.items() if name not in names
        }
        return replace(self, outdated_workers=remaining)

    @cached_property
    def running_nodes(self) -> list[RunningNode]:
        return list(running_nodes(self.cluster, self.hetzner.nodes, self.kubernetes.nodes))

    @property
    def control_planes(self) -> list[BoundServer]:
        names = {endpoint.name for endpoint in self.cluster.control_planes}
        return [server for name, server in sorted(self.hetzner.nodes.items()) if name in names]

    @cached_property
    def node_names(self) -> dict[int, str]:
        """The cluster's nodes by server ID."""
        return {server.id: name for name, server in self.hetzner.nodes.items()}

    @cached_property
    def is_after_restore(self) -> bool:
        """Whether etcd was restored since the last refresh."""
        return self.assumptions.is_restored or is_refresh_due(self.cluster, self.hetzner.nodes)

    @property
    def command(self) -> str:
        """The command that reconnects volumes."""
        needs_flag = self.is_after_restore or self.outdated_workers
        return "oxide reconnect --after-restore" if needs_flag else "oxide reconnect"

    def server_of(self, volume: BoundVolume) -> BoundServer | None:
        server_id = volume.server.id if volume.server else None
        return self.hetzner.servers.get(server_id) if server_id else None

    def is_on_a_node(self, volume: BoundVolume) -> bool:
        return volume.server is not None and volume.server.id in self.node_names

    def is_used_elsewhere(self, volume: BoundVolume) -> bool:
        """Return whether a running server outside the cluster has the volume."""
        server = self.server_of(volume)
        return bool(server and server.status != "off" and server.id not in self.node_names)

    def is_data_disk(self, volume: BoundVolume) -> bool:
        """Return whether Talos may mount the volume, which Kubernetes would not report."""
        if str(volume.id) in self.state.attached_volume_ids:
            return True
        server = self.server_of(volume)
        name = self.node_names.get(server.id) if server else None
        wanted = (node.wanted for node in self.cluster.nodes if node.name == name)
        return any(entry and f"Volume_{volume.id}" in entry.config for entry in wanted)


def can_compare(cluster: RecordedCluster) -> bool:
    """Return False if the stack has no whole cluster, for example only a worker pool."""
    return bool(cluster.inputs("CloudCleanup"))


def claim_of(pv: Manifest) -> str:
    """Return the `namespace/name` of the PVC that a PV is bound to or reserved for, or ""."""
    reference = pv["spec"].get("claimRef")
    return f"{reference.get('namespace')}/{reference.get('name')}" if reference else ""


def _hetzner_inventory(cluster: RecordedCluster) -> HetznerInventory:
    """With the token of another project, every server and volume would seem to be deleted."""
    inventory = HetznerInventory(cluster)
    if not any(str(server_id) in cluster.server_ids.values() for server_id in inventory.servers):
        raise OxideError("the token's Hetzner project has none of the cluster's servers")
    return inventory
