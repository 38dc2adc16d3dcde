"""Reads the desired nodes of a cluster from the state, with what their last update has reached."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from oxide_components.cluster.state.records import (
    IdentityRecord,
    KubernetesVersionRecord,
    NodeConfigRecord,
    NodeRecord,
    RosterRecord,
)
from oxide_components.cluster.state.servers import server_ids
from oxide_components.cluster.state.state import State
from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.engine.compression import unpack

from .node_props import NodeConfigProps


@dataclass(frozen=True, kw_only=True)
class RecordedNode:
    """One of the nodes that the stack declares, as read from the Pulumi state."""

    name: str
    role: str
    pool: str
    private_address: str
    public_address: str
    has_server: bool
    """Whether the node's server is in the state."""
    wanted: WantedNode | None
    """The node's desired state. None if no update has got as far as recording it in the state."""
    is_pending: bool = False
    """Whether its last update has failed."""
    is_new: bool = False
    """Whether no update has reached its `Node` resource."""
    outstanding: frozenset[str] = frozenset()
    """The kinds of drift that the state knows, so that an update without a refresh ends them."""
    has_new_schematic: bool = False
    """Whether the desired schematic is not the one that its last update has recorded."""
    is_talos_chosen: bool = True
    """Whether the settings have a `talosVersion`."""
    kubernetes_version: str
    held: Mapping[str, str]
    """The setting that keeps each kind of drift, such as `{"Talos": "rollout.pause"}`."""

    @property
    def is_control_plane(self) -> bool:
        return self.role == naming.ROLE_CONTROL_PLANE

    @property
    def has_user_volumes(self) -> bool:
        return self.wanted is not None and "UserVolumeConfig" in self.wanted.config


def recorded_nodes(
    stack: State, cluster: str, exported: Sequence[Mapping[str, Any]]
) -> Iterator[RecordedNode]:
    """`exported` is the stack output `nodes`, which a failed run does not update."""
    state = stack.of_cluster(cluster)
    shown = {node["name"]: node for node in exported}
    rosters = state.of(RosterRecord)
    planned = [(node.name, node.role, node.pool) for roster in rosters for node in roster.nodes]
    endpoints = {node.name: node for roster in rosters for node in roster.control_planes}
    reached = {node.node_name: node for node in state.of(NodeRecord)}
    configs = {config.node_name: config for config in state.of(NodeConfigRecord)}
    servers = server_ids(stack, cluster)
    identity = state.first(IdentityRecord) or IdentityRecord({})
    upgrade = state.first(KubernetesVersionRecord)
    lacks_kubernetes = upgrade is not None and (
        upgrade.is_pending or upgrade.applied_version != identity.kubernetes_version
    )
    for name, role, pool in planned or [
        (node["name"], node["role"], node["pool"]) for node in exported
    ]:
        node = reached.get(name, NodeRecord({})).with_inputs_of(configs.get(name))
        addresses = endpoints.get(name, node)
        output = shown.get(name, {})
        wanted = _wanted(node, identity)
        outstanding = _outstanding(wanted, node)
        if lacks_kubernetes:
            outstanding.add("Kubernetes")
        yield RecordedNode(
            name=name,
            role=role,
            pool=pool,
            private_address=output.get("privateAddress") or addresses.private_address,
            public_address=output.get("publicAddress", addresses.public_address) or "",
            has_server=name in servers,
            wanted=wanted,
            is_new=name not in reached,
            outstanding=frozenset(outstanding),
            is_pending=node.is_pending,
            has_new_schematic=node.applied_schematic_id not in ("", node.schematic_id),
            is_talos_chosen=node.is_talos_chosen,
            kubernetes_version=identity.kubernetes_version,
            held=_held(node, upgrade.held if upgrade else ""),
        )


def _wanted(node: NodeRecord, identity: IdentityRecord) -> WantedNode | None:
    if not node.server_type:
        return None
    # If a run failed before it updated this node, the node's own resource has the old version.
    talos_version = identity.talos_version or node.talos_version
    # A paused upgrade still counts as drift. `RecordedNode.held` says why it stays.
    return replace(node.props(NodeConfigProps).wanted, talos_version=talos_version, is_held=False)


def _held(node: NodeRecord, holds_kubernetes: str) -> dict[str, str]:
    settings = {"Talos": node.held, "extensions": node.held, "Kubernetes": holds_kubernetes}
    if node.node_name in node.skip_nodes:
        return dict.fromkeys([*settings, "type", "config", "unfinished"], "rollout.skipNodes")
    return {kind: setting for kind, setting in settings.items() if setting}


def _outstanding(wanted: WantedNode | None, node: NodeRecord) -> set[str]:
    """Compare a node's desired state with the outputs of its `Node`."""
    if wanted is None or not node.has_outputs or node.is_pending:
        return {"type", "Talos", "extensions", "config", "unfinished"}
    differs = {
        "type": not wanted.accepts(node.applied_server_type),
        "Talos": node.applied_talos_version != wanted.talos_version,
        "extensions": node.applied_schematic_id != wanted.schematic_id,
        "config": unpack(node.applied_config) != wanted.config,
    }
    return {kind for kind in differs if differs[kind]}
