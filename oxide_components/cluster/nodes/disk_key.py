"""
Keeps a change of the server type from locking local data away.

A `nodeID` key is derived from the server's UUID, and it is unknown whether Hetzner keeps the UUID.
"""

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.cluster.machine_config.volume_changes import encrypted_volumes
from oxide_components.cluster.scheduling import advice
from oxide_components.cluster.scheduling.forecast import Forecast
from oxide_components.cluster.scheduling.refusals import LeftBehindError
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.errors import listed

from .journal import Do
from .view import NodeView


def depends_on_uuid(config: str) -> bool:
    return "nodeID" in config and bool(encrypted_volumes(config))


def refuse_type_change(api: KubernetesApi, node: NodeView, wanted: WantedNode) -> None:
    """Raise if local data is at risk, also if the node is down."""
    recorded_config = node.recorded.config if node.recorded else None
    config = node.config or recorded_config or wanted.config
    if _is_change_back(node, wanted) or not depends_on_uuid(config):
        return
    try:
        removal = Forecast(api, config_of=lambda _: config).removal([node.name])
    except ApiUnavailableError:
        # The new type may be what brings the API up, or what the first boot needs.
        is_unborn = node.journal is not None and node.journal.action == Do.BOOTSTRAP
        if is_unborn or (node.is_control_plane and node.looks_down):
            return
        raise
    if volumes := removal.local_data.volumes:
        raise LeftBehindError(
            f"{node.name} stays {node.server_type}: the data of "
            f"{listed([*volumes])} is on its encrypted disk, which it may be "
            f"unable to unlock as {wanted.server_type}. Set the server type back to "
            f"{node.server_type}, and add a pool if you need the new type. Or copy the data "
            f"elsewhere, and {advice.release_steps(removal)}"
        )


def _is_change_back(node: NodeView, wanted: WantedNode) -> bool:
    if node.recorded is None:
        # A repair has no state. The journal shows that the last type change has not succeeded.
        return node.journal is not None and node.journal.action == Do.CHANGE_TYPE
    earlier_types = node.recorded.first_type, node.recorded.server_type
    return any(wanted.accepts(name) for name in earlier_types if name)
