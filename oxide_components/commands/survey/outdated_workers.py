"""
Finds the running workers that have not booted since the last restore of etcd.

Talos restores etcd without raising its revision. A watch that survives the restore gets no events
and no error, so the kubelet and the pods of such a worker act on outdated objects.
"""

from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final

from hcloud.servers import BoundServer

from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.provider.bootstrap.restore_label import restore_numbers, restore_time

from .cluster import THOROUGH_TIMEOUT
from .deadlines import TimedTalosctl

_PARALLEL_REQUESTS: Final = 16


@dataclass(frozen=True, kw_only=True)
class Restore:
    time: datetime
    is_recorded: bool = True
    """If not, `time` is the present, so that every worker is outdated."""

    def __str__(self) -> str:
        return (
            f"the restore of {self.time:%Y-%m-%d %H:%M} UTC" if self.is_recorded else "the restore"
        )


@dataclass(frozen=True, kw_only=True)
class RunningNode:
    name: str
    server: BoundServer
    address: str
    is_worker: bool
    error: str | None = None
    """Why the time of its boot is unknown."""

    def talos(self, talosctl: Talosctl, cluster: RecordedCluster) -> TalosNode:
        return TalosNode(talosctl, self.name, self.address, cluster.control_planes)


def is_refresh_due(cluster: RecordedCluster, servers: Mapping[str, BoundServer]) -> bool:
    """Return whether etcd was restored since the last refresh."""
    gate = next(iter(cluster.results("ApiGate")), {})
    numbers = [gate.get("restores") or 0, *restore_numbers(servers.values())]
    return bool(max(numbers) > (gate.get("refreshed_restores") or 0))


def last_restore(
    cluster: RecordedCluster, servers: Mapping[str, BoundServer], *, is_restored: bool = False
) -> Restore | None:
    """Return None if nothing shows a restore. `is_restored` is the user's word for one."""
    numbers = restore_numbers(servers.values())
    if not restore_time(numbers) and (is_restored or is_refresh_due(cluster, servers)):
        return Restore(time=datetime.now(UTC).replace(microsecond=0), is_recorded=False)
    # A refresh copies the label into the state, where it outlasts the control planes' servers.
    numbers += [gate.get("refreshed_restores") or 0 for gate in cluster.results("ApiGate")]
    time = restore_time(numbers)
    return Restore(time=time) if time else None


def running_nodes(
    cluster: RecordedCluster, servers: Mapping[str, BoundServer]
) -> Iterator[RunningNode]:
    control_planes = {endpoint.name for endpoint in cluster.control_planes}
    recorded = {node.name: node.private_address for node in cluster.nodes}
    networks = {
        link.network.id
        for name in control_planes & servers.keys()
        for link in servers[name].private_net
    }
    for name, server in servers.items():
        linked = (link.ip for link in server.private_net if link.network.id in networks)
        address = next(linked, None) or recorded.get(name) or name
        if server.status != "off":
            is_worker = name not in control_planes
            yield RunningNode(name=name, server=server, address=address, is_worker=is_worker)


def outdated_workers(
    cluster: RecordedCluster, servers: Mapping[str, BoundServer], restore: Restore | None
) -> dict[str, RunningNode]:
    """Return them by name, with those whose boot is unknown."""
    if restore is None:
        return {}

    def if_outdated(worker: RunningNode) -> RunningNode | None:
        try:
            return None if has_booted_since(worker.talos(talosctl, cluster), restore) else worker
        except TalosError as error:
            is_new = worker.server.created is not None and worker.server.created > restore.time
            return None if is_new else replace(worker, error=str(error))

    workers = [node for node in running_nodes(cluster, servers) if node.is_worker]
    if not restore.is_recorded:
        return {worker.name: worker for worker in workers}
    with (
        TimedTalosctl(cluster.outputs["talosconfig"], 6 * THOROUGH_TIMEOUT) as talosctl,
        ThreadPoolExecutor(_PARALLEL_REQUESTS) as threads,
    ):
        return {worker.name: worker for worker in threads.map(if_outdated, workers) if worker}


def has_booted_since(machine: TalosNode, restore: Restore) -> bool:
    """Use this machine's clock, as the restore did, so that an offset of it has no effect."""
    uptime = machine.uptime()
    return datetime.now(UTC) - uptime > restore.time
