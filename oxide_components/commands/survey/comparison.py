"""Compares Kubernetes with Hetzner for the command, which also has the state and can ask Talos."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Self

from hcloud.servers import BoundServer

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.state.records import CleanupRecord
from oxide_components.cluster.storage.comparison import Assumptions, Comparison
from oxide_components.cluster.storage.inventory import (
    HetznerInventory,
    KubernetesInventory,
    StateInventory,
)
from oxide_components.commands.output.streams import allow
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.errors import OxideError

from .outdated_workers import (
    Restore,
    RunningNode,
    last_restore,
    outdated_workers,
    recorded_restores,
    running_nodes,
)


@dataclass(kw_only=True)
class StackComparison(Comparison):
    cluster: RecordedCluster
    restore: Restore | None
    outdated_workers: Mapping[str, RunningNode] = frozendict()

    @classmethod
    def of(
        cls,
        cluster: RecordedCluster,
        api: KubernetesApi | None,
        assumptions: Assumptions | None = None,
    ) -> Self:
        """Without `api`, ask only Hetzner. The cluster must pass `can_compare`."""
        assumptions = assumptions or Assumptions()
        uid = cluster.identity.uid
        hetzner = HetznerInventory.of(cluster.account, cluster.name, uid, cluster.server_ids)
        allow(hetzner.nodes)
        restore = last_restore(cluster, hetzner.nodes, is_restored=assumptions.is_restored)
        # Ask Talos first, so that Kubernetes' objects are the more recent.
        outdated = {}
        if api and restore:
            registered = {node.name for node in api.list_nodes()}
            nodes = running_nodes(cluster, hetzner.nodes, registered)
            outdated = outdated_workers(cluster, nodes, restore)
        configs = {node.name: node.wanted.config for node in cluster.nodes if node.wanted}
        return cls(
            cluster=cluster,
            hetzner=hetzner,
            listing=KubernetesInventory(api) if api else None,
            restores=recorded_restores(cluster),
            state=StateInventory(cluster.state, cluster.name, configs),
            assumptions=assumptions,
            restore=restore,
            outdated_workers=outdated,
        )

    def with_current_hetzner(self) -> Self:
        comparison = super().with_current_hetzner()
        nodes = comparison.hetzner.nodes
        allow(nodes)
        running = {name for name, server in nodes.items() if server.status != "off"}
        return comparison.without_outdated(self.outdated_workers.keys() - running)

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


def can_compare(cluster: RecordedCluster) -> bool:
    """Return False if the stack has no whole cluster, for example only a worker pool."""
    return bool(cluster.state.of(CleanupRecord, cluster=cluster.name))


def require_whole(cluster: RecordedCluster) -> None:
    if not can_compare(cluster):
        raise OxideError(
            "the stack does not have a whole cluster, so Oxide cannot tell which volumes are the "
            "cluster's. Run this command in the stack of the whole cluster"
        )
