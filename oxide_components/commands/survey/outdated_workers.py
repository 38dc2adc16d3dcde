"""
Finds the running workers that have not booted since the last restore of etcd.

Talos restores etcd without raising its revision. A watch that survives the restore gets no events
and no error, so the kubelet and the pods of such a worker act on outdated objects.
"""

import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.clock import hetzner_time
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.bootstrap.restore_label import (
    RecordedRestores,
    restore_numbers,
    restore_time,
)
from oxide_components.cluster.state.records import ApiGateRecord
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.common.facts import naming
from oxide_components.errors import OxideError, utc_time

from .cluster import THOROUGH_TIMEOUT
from .deadlines import TimedTalosctl

_PARALLEL_REQUESTS: Final = 16
_ROLES: Final = (naming.ROLE_CONTROL_PLANE, naming.ROLE_WORKER)


@dataclass(frozen=True, kw_only=True)
class Restore:
    time: datetime
    is_recorded: bool = True
    """If not, `time` is the present, so that every worker is outdated."""

    @classmethod
    def unrecorded(cls) -> Restore:
        return cls(time=hetzner_time().replace(microsecond=0), is_recorded=False)

    def __str__(self) -> str:
        return f"the restore of {utc_time(self.time)}" if self.is_recorded else "the restore"


@dataclass(frozen=True, kw_only=True)
class RunningNode:
    name: str
    server: BoundServer
    address: str
    is_worker: bool
    error: str | None = None
    """Why the time of its boot is unknown."""

    def is_newer_than(self, restore: Restore) -> bool:
        return self.server.created is not None and self.server.created > restore.time

    def talos(self, talosctl: Talosctl, cluster: RecordedCluster) -> TalosNode:
        return TalosNode(talosctl, self.name, self.address, cluster.control_planes)


def recorded_restores(cluster: RecordedCluster) -> RecordedRestores:
    return RecordedRestores.of(cluster.state.first(ApiGateRecord, cluster=cluster.name))


def last_restore(
    cluster: RecordedCluster, servers: Mapping[str, BoundServer], *, is_restored: bool = False
) -> Restore | None:
    """Return None if nothing shows a restore. `is_restored` is the user's word for one."""
    recorded = recorded_restores(cluster)
    numbers = restore_numbers(servers.values())
    if not restore_time(numbers) and (is_restored or recorded.is_refresh_due(servers.values())):
        return Restore.unrecorded()
    restored_at = restore_time([recorded.last(servers.values()) or 0])
    return Restore(time=restored_at) if restored_at else None


def running_nodes(
    cluster: RecordedCluster, servers: Mapping[str, BoundServer], registered: Collection[str]
) -> Iterator[RunningNode]:
    """`registered` are the names of the Nodes. A bastion can also have the cluster's label."""
    control_planes = {endpoint.name for endpoint in cluster.control_planes}
    recorded = {node.name: node.private_address for node in cluster.nodes}
    networks = {
        link.network.id
        for name in control_planes & servers.keys()
        for link in servers[name].private_net
    }
    for name, server in sorted(servers.items()):
        role = server.labels.get(naming.LABEL_ROLE)
        is_labelled = role in _ROLES or naming.NODE_GROUP_LABEL in server.labels
        is_node = is_labelled or name in cluster.server_ids or name in registered
        if is_node and server.status != "off":
            linked = (link.ip for link in server.private_net if link.network.id in networks)
            yield RunningNode(
                name=name,
                server=server,
                address=next(linked, None) or recorded.get(name) or name,
                is_worker=name not in control_planes and role != naming.ROLE_CONTROL_PLANE,
            )


def outdated_workers(
    cluster: RecordedCluster, nodes: Iterable[RunningNode], restore: Restore
) -> dict[str, RunningNode]:
    """Return them by name, with those whose boot is unknown."""

    def if_outdated(worker: RunningNode) -> RunningNode | None:
        try:
            with TimedTalosctl(talosconfig, deadline - time.monotonic()) as talosctl:
                machine = worker.talos(talosctl, cluster)
                return None if has_booted_since(machine, restore) else worker
        except OxideError as error:
            return None if worker.is_newer_than(restore) else replace(worker, error=str(error))

    workers = [node for node in nodes if node.is_worker]
    if not restore.is_recorded:
        return {worker.name: worker for worker in workers}
    talosconfig = cluster.outputs["talosconfig"]
    deadline = time.monotonic() + 6 * THOROUGH_TIMEOUT
    with ThreadPoolExecutor(_PARALLEL_REQUESTS) as threads:
        return {worker.name: worker for worker in threads.map(if_outdated, workers) if worker}


def has_booted_since(machine: TalosNode, restore: Restore) -> bool:
    """Use Hetzner's clock, as the restore did, which may have run on another machine."""
    uptime = machine.uptime()
    return hetzner_time() - uptime > restore.time
