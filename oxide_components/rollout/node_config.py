"""
What a node is meant to be: its machine config, server type and Talos.

This resource never contacts a node, and waits for no server. So a run knows and has validated what
all nodes are meant to be before it changes anything, and can take broken nodes first.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

import pulumi

from oxide_components.engine.compression import pack, unpack
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import Properties, Secret, is_known, later, record
from oxide_components.engine.resource import Resource
from oxide_components.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.facts.nodes import WantedNode
from oxide_components.nodes.node_info import NodeInfo

from .config_change import ineffective_settings
from .inputs import WantedSystem
from .mark import digest


@record
class NodeConfigProps(Properties):
    """What one node is meant to be."""

    cluster_name: str
    node_name: str
    role: str
    pool: str
    machine_configuration: Secret = ""
    """Packed. Until Oxide 0.3, the output was the config that the node had reached."""
    server_type: str = ""
    fallback_types: Sequence[str] = ()
    image_id: str = ""
    talos_version: str = ""
    schematic_id: str = ""
    held: str = ""
    """The setting for which the node keeps its Talos. Empty for none."""
    pending: bool | None = None
    """An output of Oxide 0.3 and older: whether the node had not reached its config."""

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
            is_held=bool(self.held),
        )


class NodeConfigLifeCycle(LifeCycle[NodeConfigProps]):
    """Validates the config, and tells the run what the node is meant to be. It never updates."""

    tells_changes = True

    def check(self, olds: NodeConfigProps | None, news: NodeConfigProps) -> Iterable[str]:
        """Refuse new settings that Talos would accept and ignore. `Node` checks new nodes."""
        if not (is_known(news.cluster_name) and is_known(news.node_name)):
            return []
        wanted = news.wanted
        problems: list[str] = []
        if olds and is_known(wanted.config):
            # Inputs of Oxide 0.3 and older have only the config.
            older = replace(news, machine_configuration=olds.machine_configuration)
            before = (olds if olds.talos_version else older).wanted
            wanted = replace(
                wanted,
                has_changed=is_whole(wanted) and digest(before) != digest(wanted),
                needs_schematic=before.schematic_id != wanted.schematic_id,
            )
            if before.config != wanted.config:
                is_worker = news.role != ROLE_CONTROL_PLANE
                name = news.node_name
                problems += ineffective_settings(
                    name, wanted.config, before.config, is_worker=is_worker
                )
        if not problems:
            news.run.cluster(news.cluster_name).wanted[news.node_name] = wanted
        return problems

    def diff(self, olds: NodeConfigProps, news: NodeConfigProps) -> bool:
        """Hand the record of an older Oxide to `Node`. Pulumi records new inputs in any case."""
        if olds.machine_configuration:
            reached = olds.machine_configuration, bool(olds.pending)
            news.run.cluster(olds.cluster_name).older_records[olds.node_name] = reached
        return False

    def create(self, props: NodeConfigProps) -> NodeConfigProps:
        return replace(props, machine_configuration="")

    def update(self, olds: NodeConfigProps, _news: NodeConfigProps) -> NodeConfigProps:
        """Pulumi calls this only after an update by an older Oxide has failed."""
        return olds


class NodeConfig(Resource[NodeConfigProps], life_cycle=NodeConfigLifeCycle):
    """The machine config, server type and Talos that one node is meant to have."""

    node_name: pulumi.Output[str]

    @classmethod
    def of(
        cls, node: NodeInfo, cluster_name: str, system: WantedSystem, opts: pulumi.ResourceOptions
    ) -> "NodeConfig":
        """Declare it for a node of a program."""
        properties = NodeConfigProps(
            cluster_name=cluster_name,
            node_name=later(node["name"]),
            role=node["role"],
            pool=node["pool"],
            machine_configuration=later(node["machine_configuration"].apply(pack)),
            server_type=later(node["server_type"]),
            fallback_types=node.get("fallback_types", ()),
            image_id=later(node.get("image_id", "")),
            talos_version=system.talos_version,
            schematic_id=system.schematic_id,
            held=system.held(node),
        )
        return cls(node["resource_name"], properties, opts)


def is_whole(wanted: WantedNode) -> bool:
    """Whether a preview knows all that the node is meant to be."""
    values = wanted.config, wanted.server_type, wanted.talos_version, wanted.schematic_id
    return all(map(is_known, values))
