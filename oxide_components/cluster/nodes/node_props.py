"""The properties of `Node` and `NodeConfig`: a node's desired and last observed state."""

from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from typing import Any

from oxide_components.cluster.hetzner.attachment import ServerDrift
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.engine.compression import unpack
from oxide_components.engine.properties import Properties, Secret, is_known, record

from .inputs import NodeInputs
from .journal import Entry
from .older_releases import UNKNOWN_CHANGE
from .view import NodeView, Power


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
    """Whether a `Deletion` resource deletes the server. False in a state of Oxide 0.3 or older."""
    lacks: ServerDrift = field(default_factory=ServerDrift)
    """The settings that the server is missing according to the state. An update restores them."""
    hetzner_labels: Mapping[str, str] | None = None
    """The server's custom labels."""
    talos_version: str
    schematic_id: str = ""
    schematic_source: Sequence[str] = ()
    is_chosen: bool = True
    """Whether the user set the Talos version."""
    held: str = ""
    """Name of the setting that pauses this node's Talos upgrade. Empty if not paused."""
    machine_configuration: Secret = ""
    """Output: the last applied config, compressed. `NodeConfig` has the desired config."""
    pending: bool | None = None
    """Output: whether the other outputs are in doubt, after a failed update or a refresh."""
    is_own_schematic: bool | None = None
    """Output: whether `schematic_id` only names what the server's image has brought."""

    @property
    def is_from_program(self) -> bool:
        """Whether these are the program's current inputs. The state has no credentials."""
        return bool(self.kubeconfig)

    @property
    def wanted(self) -> WantedNode:
        """The machine config is empty if the run excludes `NodeConfig`, as `--target` can."""
        held = self.held if is_known(self.held) else ""
        # The property of the same name is the applied config, and not the desired one.
        own = wanted_node({**vars(self), "machine_configuration": "", "held": held})
        if not (is_known(self.cluster_name) and is_known(self.node_name)):
            return own
        if (declared := Handovers.of(self).wanted(self.node_name)) is None:
            return own
        return replace(
            own,
            image_id=declared.image_id,
            pins_schematic=declared.pins_schematic,
            config=declared.config,
        )

    @property
    def reached(self) -> WantedNode:
        """The state that the outputs record."""
        return replace(self.wanted, config=unpack(self.machine_configuration))

    @property
    def view(self) -> NodeView:
        """The view that the outputs record."""
        is_older = Handovers.of(self).older_record(self.node_name) is not None
        entry = UNKNOWN_CHANGE if is_older else Entry()
        return NodeView(
            name=self.node_name,
            is_control_plane=self.is_control_plane,
            power=Power.ON,
            server_type=self.server_type,
            first_type=self.made_as,
            config=unpack(self.machine_configuration),
            talos_version=self.talos_version,
            schematic=self.schematic_id,
            own_schematic=self.schematic_id if self.is_own_schematic else "",
            journal=entry if self.pending else None,
        )


@record
class NodeConfigProps(Properties):
    """The desired state of one node."""

    cluster_name: str
    node_name: str
    role: str
    pool: str
    machine_configuration: Secret = ""
    """The desired config, compressed. Oxide 0.3 and older also output the last applied config."""
    server_type: str = ""
    fallback_types: Sequence[str] = ()
    image_id: str = ""
    talos_version: str = ""
    schematic_id: str = ""
    held: str = ""
    """Name of the setting that pauses this node's Talos upgrade. Empty if not paused."""
    pins_schematic: bool = False
    schematic_source: Sequence[str] = ()
    pending: bool | None = None
    """An output of Oxide 0.3 and older: whether the config had yet to be applied."""

    @property
    def id(self) -> str:
        return self.node_name

    @property
    def wanted(self) -> WantedNode:
        return wanted_node(vars(self))


def wanted_node(properties: Mapping[str, Any]) -> WantedNode:
    """Read the desired state from the inputs of `NodeConfig` or `Node`, also recorded ones."""
    config = properties.get("machine_configuration") or ""
    return WantedNode(
        name=properties["node_name"],
        role=properties["role"],
        pool=properties["pool"],
        server_type=properties["server_type"],
        fallback_types=properties.get("fallback_types") or (),
        image_id=properties.get("image_id") or "",
        config=unpack(config) if is_known(config) else config,
        talos_version=properties["talos_version"],
        schematic_id=properties.get("schematic_id") or "",
        pins_schematic=bool(properties.get("pins_schematic")),
        schematic_source=properties.get("schematic_source") or (),
        is_held=bool(properties.get("held")),
    )
