"""The properties of the `Node` resource: a node's desired and last observed state."""

from collections.abc import Sequence
from dataclasses import field, replace

from oxide_components.engine.properties import Secret, is_known, record
from oxide_components.facts.nodes import WantedNode
from oxide_components.hetzner.attachment import ServerDrift
from oxide_components.nodes.inputs import NodeInputs


@record
class NodeProps(NodeInputs):
    """Properties of one node. Inputs hold the desired state, outputs the last observed state."""

    server_type: str
    fallback_types: Sequence[str] = ()
    made_as: str = ""
    """Server type with which the server was created."""
    made_from: str = ""
    """ID of the image from which the server was created."""
    server_urn: str = ""
    has_deletion: bool = False
    """
    Whether the node's server is deleted by Oxide's `Deletion` resource rather than by the hcloud
    provider. False in a state from Oxide 0.3 or older, which has no such resource.
    """
    lacks: ServerDrift = field(default_factory=ServerDrift)
    """
    The labels, firewalls, network attachment or name that the node's server is missing, according
    to the Pulumi state. An update restores them.
    """
    talos_version: str
    schematic_id: str = ""
    is_chosen: bool = True
    """Whether the user set the Talos version."""
    held: str = ""
    """Name of the setting that pauses this node's Talos upgrade. Empty if not paused."""
    machine_configuration: Secret = ""
    """
    Output: the machine config that was last applied to the node, compressed. The desired config is
    an input of the node's `NodeConfig` resource.
    """
    pending: bool | None = None
    """Whether the node has an unfinished update."""
    boots_other: bool | None = None
    """Whether an unfinished upgrade may have installed a Talos version that is not booted yet."""
    repair_id: str | None = None
    """
    Output: the ID of the latest repair of the node that this resource has seen.

    The `Repairs` resource generates a new ID whenever it changes a node that is down
    (`RepairsProps.repair_ids`). If that ID differs from this one, the `Node` resource is updated.
    """

    @property
    def last_repair_id(self) -> str | None:
        if is_known(self.cluster_name) and is_known(self.node_name):
            return self.run.cluster(self.cluster_name).repair_ids.get(self.node_name)
        return None

    @property
    def wanted(self) -> WantedNode:
        """
        The node's desired state.

        The machine config comes from the node's `NodeConfig` resource. It is empty if the run
        excludes that resource, for example with `--target`.
        """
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
            needs_schematic=declared.needs_schematic,
        )


def needs_new_type(olds: NodeProps, news: NodeProps) -> bool:
    return olds.server_type not in (news.server_type, *news.fallback_types)


def upgrade_text(olds: NodeProps, news: NodeProps) -> str:
    if olds.talos_version != news.talos_version:
        return f"Talos {olds.talos_version} -> {news.talos_version}"
    return f"schematic {news.schematic_id[:8]}..." if olds.schematic_id != news.schematic_id else ""
