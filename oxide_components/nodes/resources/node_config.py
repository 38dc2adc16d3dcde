"""
The `NodeConfig` resource: a node's desired machine config, server type and Talos version.

The resource never contacts a node or waits for a server. A run can therefore validate the desired
state of all nodes before it changes anything, and can repair broken nodes first.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

import pulumi

from oxide_components.engine.compression import pack, unpack
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import Properties, Secret, as_resolved, is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.facts.nodes import WantedNode
from oxide_components.nodes.config_change import ineffective_settings
from oxide_components.nodes.inputs import WantedSystem
from oxide_components.servers.node_info import NodeInfo


@record
class NodeConfigProps(Properties):
    """The desired state of one node."""

    cluster_name: str
    node_name: str
    role: str
    pool: str
    machine_configuration: Secret = ""
    """
    The desired machine config, compressed.

    In a state written by Oxide 0.3 or older, the resource also has an output
    `machine_configuration`, which holds the config that was last applied to the node.
    """
    server_type: str = ""
    fallback_types: Sequence[str] = ()
    image_id: str = ""
    talos_version: str = ""
    schematic_id: str = ""
    held: str = ""
    """Name of the setting that pauses this node's Talos upgrade. Empty if not paused."""
    pins_schematic: bool = False
    pending: bool | None = None
    """
    Whether the machine config had yet to be applied to the node. Only Oxide 0.3 and older wrote
    this output.
    """

    @property
    def id(self) -> str:
        return self.node_name

    @property
    def wanted(self) -> WantedNode:
        config = self.machine_configuration
        return WantedNode(
            name=self.node_name,
            role=self.role,
            pool=self.pool,
            server_type=self.server_type,
            fallback_types=self.fallback_types,
            image_id=self.image_id,
            config=unpack(config) if is_known(config) else config,
            talos_version=self.talos_version,
            schematic_id=self.schematic_id,
            pins_schematic=self.pins_schematic,
            is_held=bool(self.held),
        )


class NodeConfigLifeCycle(LifeCycle[NodeConfigProps]):
    """
    Validates a node's machine config, and stores the node's desired state in memory, where other
    resources of the same run read it.
    """

    tells_changes = True

    def check(self, olds: NodeConfigProps | None, news: NodeConfigProps) -> Iterable[str]:
        """
        Reject newly added machine config fields that Talos would silently ignore.

        Only existing nodes are checked here. The `Node` resource does the same check for new nodes.
        If the config is valid, this method also stores the node's desired state in memory, where
        other resources of the same run read it.
        """
        if not (is_known(news.cluster_name) and is_known(news.node_name)):
            return []
        wanted = news.wanted
        problems: list[str] = []
        if olds and is_known(wanted.config) and (before := olds.wanted.config) != wanted.config:
            is_worker = news.role != ROLE_CONTROL_PLANE
            problems += ineffective_settings(
                news.node_name, wanted.config, before, is_worker=is_worker
            )
        if not problems:
            news.run.cluster(news.cluster_name).wanted[news.node_name] = wanted
        return problems

    def diff(self, olds: NodeConfigProps, news: NodeConfigProps) -> bool:
        """
        Always return False. This resource needs no update, because Pulumi records its new inputs
        anyway.

        Oxide 0.3 and older stored the last applied machine config in this resource's outputs. The
        `Node` resource stores it now, so this method passes such a config on to that resource.
        """
        if olds.machine_configuration:
            reached = olds.machine_configuration, bool(olds.pending)
            news.run.cluster(olds.cluster_name).older_records[olds.node_name] = reached
        return False

    def create(self, props: NodeConfigProps) -> NodeConfigProps:
        return replace(props, machine_configuration="")

    def update(self, olds: NodeConfigProps, _news: NodeConfigProps) -> NodeConfigProps:
        """
        Do nothing.

        `diff` never requests an update, so Pulumi calls this method only to retry an update that
        failed under an older version of Oxide.
        """
        return olds


class NodeConfig(Resource[NodeConfigProps], life_cycle=NodeConfigLifeCycle):
    """The desired machine config, server type and Talos version of one node."""

    node_name: pulumi.Output[str]

    @classmethod
    def of(
        cls, node: NodeInfo, cluster_name: str, system: WantedSystem, opts: pulumi.ResourceOptions
    ) -> "NodeConfig":
        """Declare the `NodeConfig` resource for `node`."""
        properties = NodeConfigProps(
            cluster_name=cluster_name,
            node_name=as_resolved(node["name"]),
            role=node["role"],
            pool=node["pool"],
            machine_configuration=as_resolved(node["machine_configuration"].apply(pack)),
            server_type=as_resolved(node["server_type"]),
            fallback_types=node.get("fallback_types", ()),
            image_id=as_resolved(node.get("image_id", "")),
            talos_version=system.talos_version,
            schematic_id=system.schematic_id,
            pins_schematic=system.pins_schematic,
            held=system.held(node),
        )
        return cls(node["resource_name"], properties, opts)


def is_whole(wanted: WantedNode) -> bool:
    """
    Return whether the node's desired machine config, server type, Talos version and schematic are
    all known. In a preview, they can be unknown.
    """
    values = wanted.config, wanted.server_type, wanted.talos_version, wanted.schematic_id
    return all(map(is_known, values))
