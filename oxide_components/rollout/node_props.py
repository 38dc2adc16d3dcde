"""The properties of the `Node` resource: what a node should run, and what it last ran."""

from collections.abc import Sequence
from dataclasses import field, replace

from oxide_components.engine.properties import Secret, is_known, record
from oxide_components.facts.nodes import WantedNode
from oxide_components.hetzner.attachment import Lacking

from .inputs import NodeInputs


@record
class NodeProps(NodeInputs):
    """One node. The inputs are what it is meant to be, and the outputs what it was last seen as."""

    server_type: str
    fallback_types: Sequence[str] = ()
    made_as: str = ""
    """Server type with which the server was created."""
    made_from: str = ""
    """Id of the image from which the server was created."""
    server_urn: str = ""
    has_deletion: bool = False
    """Whether the state has a `Deletion` for the server. Until Oxide 0.3, it had none."""
    lacks: Lacking = field(default_factory=Lacking)
    """What the server lacks of what it was to be created with, as far as the state knows."""
    talos_version: str
    schematic_id: str = ""
    is_chosen: bool = True
    """Whether somebody has set the Talos version."""
    held: str = ""
    """Setting for which the node waits with a different version."""
    machine_configuration: Secret = ""
    """An output: the last config that the node got, packed. The input is that of `NodeConfig`."""
    pending: bool | None = None
    """Whether the node is not yet what it is meant to be."""
    boots_other: bool | None = None
    """Whether an unfinished node may start another Talos with its next boot."""
    repair_id: str | None = None
    """The id of the last repair before its last turn. See `RepairsProps.repair_ids`."""

    @property
    def last_repair_id(self) -> str | None:
        if is_known(self.cluster_name) and is_known(self.node_name):
            return self.run.cluster(self.cluster_name).repair_ids.get(self.node_name)
        return None

    @property
    def wanted(self) -> WantedNode:
        """What the node is meant to be. Without a config if the run leaves `NodeConfig` out."""
        declared = None
        if is_known(self.cluster_name) and is_known(self.node_name):
            declared = self.run.cluster(self.cluster_name).wanted.get(self.node_name)
        own = WantedNode(
            name=self.node_name,
            role=self.role,
            pool=self.pool,
            server_type=self.server_type,
            fallback_types=self.fallback_types,
            talos_version=self.talos_version,
            schematic_id=self.schematic_id,
        )
        if declared is None:
            return own
        return replace(
            own,
            image_id=declared.image_id,
            config=declared.config,
            is_unfinished=declared.is_unfinished,
        )


def needs_new_type(olds: NodeProps, news: NodeProps) -> bool:
    return olds.server_type not in (news.server_type, *news.fallback_types)


def upgrade_text(olds: NodeProps, news: NodeProps) -> str:
    if olds.talos_version != news.talos_version:
        return f"Talos {olds.talos_version} -> {news.talos_version}"
    return f"schematic {news.schematic_id[:8]}..." if olds.schematic_id != news.schematic_id else ""
