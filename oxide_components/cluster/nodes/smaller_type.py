"""Keeps a change to a smaller server type from leaving pods without room."""

from decimal import Decimal

from hcloud.server_types import BoundServerType

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.capacity import Move, shortage_reason
from oxide_components.clients.kubernetes.scheduling import Place
from oxide_components.cluster.machine_config.config_diff import taint_objects
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.cluster.scheduling.forecast import Change, LeftBehindError, placement
from oxide_components.common.facts.naming import ROLE_WORKER

from .inputs import NodeInputs


def refuse_smaller_type(
    api: KubernetesApi, node: NodeInputs, old: BoundServerType, new: BoundServerType
) -> None:
    """Raise if the node's pods certainly fit neither on it nor elsewhere after the change."""
    sizes = {"memory": (old.memory, new.memory), "cpu": (old.cores, new.cores)}
    shares = {
        resource: Decimal(after) / Decimal(before)
        for resource, (before, after) in sizes.items()
        if before and after
    }
    if all(share >= 1 for share in shares.values()):
        return
    name = node.node_name
    change = Change(coming=_new_workers(api, node))
    pod_placement = placement(api, [name], change, comes_back=True)
    moves = [Move(move.pod, move.nodes | {name}) for move in pod_placement.moves]
    if shortage := shortage_reason(api, moves, resized={name: shares}):
        raise LeftBehindError(
            f"{name} stays {old.name}, because its pods would have no room if it were {new.name}: "
            f"{shortage}. {pod_placement.room_advice('Keep the server type')}"
        )


def _new_workers(api: KubernetesApi, cluster: NodeInputs) -> list[Place]:
    """Return the workers of this run that have not joined yet."""
    registered = {node.name for node in api.list_nodes()}
    return [
        Place.planned("", node.pool, taints=taint_objects(node.config))
        for node in Handovers.of(cluster).known_wanted().values()
        if node.role == ROLE_WORKER and node.name not in registered
    ]
