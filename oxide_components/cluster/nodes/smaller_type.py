"""Keeps a change to a smaller server type from leaving pods without room."""

from decimal import Decimal

from hcloud.server_types import BoundServerType

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.scheduling import advice
from oxide_components.cluster.scheduling.forecast import Change, Forecast
from oxide_components.cluster.scheduling.refusals import LeftBehindError
from oxide_components.cluster.scheduling.room import Resource, resize_shortage

from .inputs import NodeInputs
from .staying import new_workers


def refuse_smaller_type(
    api: KubernetesApi, node: NodeInputs, old: BoundServerType, new: BoundServerType
) -> None:
    """Raise if the node's pods certainly fit neither on it nor elsewhere after the change."""
    sizes = {Resource.MEMORY: (old.memory, new.memory), Resource.CPU: (old.cores, new.cores)}
    shares = {
        resource: Decimal(after) / Decimal(before)
        for resource, (before, after) in sizes.items()
        if before and after
    }
    if all(share >= 1 for share in shares.values()):
        return
    name = node.node_name
    coming = new_workers(node, {registered.name for registered in api.list_nodes()})
    restart = Forecast(api, Change(coming=coming)).restart(name)
    if shortage := resize_shortage(api, restart, shares):
        raise LeftBehindError(
            f"{name} stays {old.name}, because its pods would have no room if it were {new.name}: "
            f"{advice.shortage_text(shortage)}. {advice.smaller_type_advice(restart)}"
        )
