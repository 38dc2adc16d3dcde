"""
The `NodeConfig` resource: a node's desired machine config, server type and Talos version.

The resource never contacts a node or waits for a server. A run can therefore validate the desired
state of all nodes before it changes anything, and can repair broken nodes first.
"""

from collections.abc import Iterable
from dataclasses import replace

import pulumi

from oxide_components.cluster.nodes.inputs import WantedSystem
from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.cluster.nodes.node_props import NodeConfigProps
from oxide_components.common.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.engine.compression import pack
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import cast_input, is_known
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
lazy from oxide_components.cluster.nodes.config_change import ineffective_settings
lazy from oxide_components.cluster.run_data.handovers import Handovers, OlderRecord


class NodeConfigLifeCycle(LifeCycle[NodeConfigProps]):
    """Validates a node's config, and shares its desired state with the run's other resources."""

    logs_own_diff = True

    def check(self, olds: NodeConfigProps | None, news: NodeConfigProps) -> Iterable[str]:
        """Reject new fields that an existing node would ignore. `Node` checks new nodes."""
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
            Handovers.of(news).record_wanted(wanted)
        return problems

    def diff(self, olds: NodeConfigProps, _news: NodeConfigProps) -> bool:
        """Pass outputs of Oxide 0.3 to `Node`. Pulumi records new inputs without an update."""
        if olds.machine_configuration:
            applied = OlderRecord(
                packed_config=olds.machine_configuration, is_pending=bool(olds.pending)
            )
            Handovers.of(olds).record_older_record(olds.node_name, applied)
        return False

    def create(self, props: NodeConfigProps) -> NodeConfigProps:
        # The engine drops an input that is still unknown. The server would get no user data.
        if not props.machine_configuration:
            raise OxideError(
                f"Pulumi has not generated the machine config of {props.node_name}, so its server "
                "is not created. An argument of the node depends on a resource that this run has "
                "not created; run `pulumi up` without --target or --exclude"
            )
        return replace(props, machine_configuration="")

    def update(self, olds: NodeConfigProps, _news: NodeConfigProps) -> NodeConfigProps:
        """
        Keep the recorded outputs.

        Pulumi calls this only to retry an update that failed under an older version of Oxide.
        """
        return olds


class NodeConfig(Resource[NodeConfigProps], life_cycle=NodeConfigLifeCycle):
    """The desired machine config, server type and Talos version of one node."""

    node_name: pulumi.Output[str]

    @classmethod
    def of(
        cls, node: NodeInfo, cluster_name: str, system: WantedSystem, opts: pulumi.ResourceOptions
    ) -> NodeConfig:
        properties = NodeConfigProps(
            cluster_name=cluster_name,
            node_name=cast_input(node["name"]),
            role=node["role"],
            pool=node["pool"],
            machine_configuration=cast_input(node["machine_configuration"].apply(pack)),
            server_type=cast_input(node["server_type"]),
            fallback_types=node.get("fallback_types", ()),
            image_id=cast_input(node.get("image_id", "")),
            talos_version=system.talos_version,
            schematic_id=system.schematic_id,
            pins_schematic=system.pins_schematic,
            schematic_source=system.schematic_source,
            held=system.held(node),
        )
        return cls(node["resource_name"], properties, opts)


def is_resolved(wanted: WantedNode) -> bool:
    """Return whether the whole desired state is known, which it need not be in a preview."""
    values = wanted.config, wanted.server_type, wanted.talos_version, wanted.schematic_id
    return all(map(is_known, values))
