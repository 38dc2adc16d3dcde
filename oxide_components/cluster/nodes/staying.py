"""The nodes that this run keeps and adds, to which the pods of a restarted node can move."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from hcloud.servers import BoundServer

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.scheduling import Place
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.machine_config.config_diff import taint_objects
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.cluster.scheduling.forecast import Change, Forecast
from oxide_components.cluster.storage.local_data import ConfigReader
from oxide_components.common.facts.naming import LABEL_INDEX, LABEL_POOL, LABEL_ROLE, ROLE_WORKER
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.engine.properties import is_known

from . import journal
from .servers import Servers


def restart_forecast(
    api: KubernetesApi, cluster: ClusterAccess, config_of: ConfigReader | None = None
) -> Forecast:
    """Return the forecast for a drain that begins now."""
    return Forecast(api, Change(staying=staying_nodes(cluster)), config_of)


def previewed_forecast(api: KubernetesApi, cluster: ClusterAccess, config: str) -> Forecast:
    """Return the forecast for a drain in the update, which first removes and adds its nodes."""
    handovers = Handovers.of(cluster)
    change = Change(leaving=handovers.removed() or ())
    # Asking a silent Hetzner would take long. Without the staying nodes, the preview can only miss
    # a warning. The update lists the servers, or fails.
    if handovers.staying() is not None or Servers(cluster).are_known():
        staying = staying_nodes(cluster)
        coming = new_workers(cluster, {node.name for node in staying})
        change = replace(change, staying=staying, coming=coming)
    return Forecast(api, change, lambda _: config, looks_once=True)


def new_workers(cluster: ClusterAccess, existing: Collection[str]) -> list[Place]:
    """Return what is known about the desired workers that are not among the `existing` nodes."""
    return [
        Place.planned(
            "", node.pool, node.name, taint_objects(node.config) if is_known(node.config) else ()
        )
        for node in Handovers.of(cluster).known_wanted().values()
        if node.role == ROLE_WORKER and node.name not in existing
    ]


def staying_nodes(cluster: ClusterAccess) -> Sequence[PlannedNode]:
    """
    Return the nodes that exist both before and after this run.

    If the run skips `Roster`, ask Hetzner, and raise if that fails. The result then includes nodes
    whose removal has not begun, and misses nodes without a server.
    """
    staying = Handovers.of(cluster).staying()
    if staying is not None:
        return staying
    servers = Servers(cluster).by_node()
    return [_node_of(name, server) for name, server in servers.items() if _stays(server)]


def _stays(server: BoundServer) -> bool:
    entry = journal.entry_of(server)
    is_removed = entry is not None and entry.action == journal.Do.REMOVE
    # Autoscaled and temporary servers have no index.
    has_index = server.labels.get(LABEL_INDEX, "").isdigit()
    return has_index and not is_removed and server.status != "deleting"


def _node_of(name: str, server: BoundServer) -> PlannedNode:
    return PlannedNode(
        name=name,
        role=server.labels.get(LABEL_ROLE, ""),
        pool=server.labels.get(LABEL_POOL, ""),
        index=int(server.labels[LABEL_INDEX]),
        location=server.location.name,
    )
