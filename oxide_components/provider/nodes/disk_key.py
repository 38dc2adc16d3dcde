"""
Keeps a change of the server type from locking local data away.

A `nodeID` key is derived from the server's UUID, and it is unknown whether Hetzner keeps the UUID.
"""

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.errors import listed
from oxide_components.provider.machine_config.volume_changes import encrypted_volumes

from .rescheduling import Change, LeftBehindError, placement
from .view import NodeView


def depends_on_uuid(config: str) -> bool:
    return "nodeID" in config and bool(encrypted_volumes(config))


def refuse_type_change(api: KubernetesApi, node: NodeView, wanted: WantedNode) -> None:
    """Raise if local data is at risk. A change back, or of a node that is down, may be a repair."""
    config = node.config or ""
    earlier_types = (node.recorded.first_type, node.recorded.server_type) if node.recorded else ()
    is_change_back = any(wanted.accepts(name) for name in earlier_types if name)
    if is_change_back or node.looks_down or not depends_on_uuid(config):
        return
    pod_placement = placement(api, [node.name], Change(config_of=lambda _: config))
    if pod_placement.local_data:
        raise LeftBehindError(
            f"{node.name} stays {node.server_type}: the data of "
            f"{listed([*pod_placement.local_data])} is on its encrypted disk, which it may be "
            f"unable to unlock as {wanted.server_type}. Set the server type back to "
            f"{node.server_type}, and add a pool if you need the new type. Or copy the data "
            f"elsewhere, and run {pod_placement.release_commands()}"
        )
