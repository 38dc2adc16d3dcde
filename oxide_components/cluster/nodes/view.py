"""
The view: everything that a decision may know about a cluster's nodes. None means unknown.

`observer` builds it from Hetzner, Talos, etcd and Kubernetes. `decision` and `gate` read it.
"""

from collections.abc import Sequence, Set
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Final, Self

from hcloud.servers import BoundServer

from oxide_components.clients.kubernetes.nodes import KubeNode, not_ready_reason
from oxide_components.clients.talos.etcd import Member, MemberStatus
from oxide_components.cluster.run_data.handovers import PreviewedHealth
from oxide_components.common.facts.nodes import WantedNode

from .journal import ANY_BOOT, Do, Entry, boot_tag, entry_of

RESTARTS: Final = (Do.START, Do.REBOOT, Do.CHANGE_TYPE, Do.CHANGE_ADDRESS, Do.REBUILD)
RETURNS: Final = (Do.UNCORDON, Do.RECOVER, Do.FINISH)
"""The actions after which a node is in service again."""


class Power(StrEnum):
    ON = "on"
    OFF = "off"
    GONE = "gone"


class Goal(StrEnum):
    """The reason for a node's turn."""

    UPDATE = "update"
    REPAIR = "repair"
    """Update the node only if it is down."""
    UNBLOCK = "unblock"
    """Repair the node, because the update of another node waits for it."""
    REMOVE = "remove"
    """The settings no longer have the node."""
    REBUILD = "rebuild"
    """The user has confirmed `oxide replace`."""
    DELETE = "delete"
    """The user has confirmed `oxide replace --new-server`."""
    NEW_ADDRESS = "new-address"
    """The user has confirmed `oxide replace --new-address`, which erases nothing."""


REPAIRS: Final = (Goal.REPAIR, Goal.UNBLOCK)
REPLACEMENTS: Final = (Goal.REBUILD, Goal.DELETE)


@dataclass(frozen=True, kw_only=True)
class NodeView:
    """One node at one point in time, as observed or as the Pulumi state records it."""

    name: str
    is_control_plane: bool
    pool: str = ""

    # The settings and the caller
    wanted: WantedNode | None = None
    stays: bool = False
    """Set for a worker that the cluster keeps, but that has no `wanted` and no Node object."""
    is_skipped: bool = False
    goal: Goal | None = None
    """None if the node has no turn."""
    recorded: NodeView | None = None
    """The node as the preview saw it. None if the preview allowed for any change."""
    previewed: PreviewedHealth | None = None
    """None if the preview could not see the node."""
    is_new: bool = False
    """Whether its disk was just written, so that no pods run on it yet."""
    agreed_volumes: Set[str] | None = frozenset()
    """The local volumes that the user has agreed to erase. None stands for all."""

    # Hetzner
    power: Power | None = None
    server_type: str | None = None
    first_type: str = ""
    """The type with which the server was created. Only the state has it."""
    server_id: str = ""
    is_protected: bool = False
    journal: Entry | None = None

    # Talos and etcd
    config: str | None = field(default=None, repr=False)
    """The running machine config, which has the cluster's secrets. None if Talos is silent."""
    talos_version: str | None = None
    schematic: str | None = None
    """Read only if Talos may have to be installed. Empty unless from the Image Factory."""
    own_schematic: str = ""
    """The schematic that did not come from the settings, or its beginning; see `extensions`."""
    boot_id: str = ""
    member: MemberStatus | None = None
    talos_error: str | None = None
    """Set if the Talos API was asked, and did not answer."""

    # Kubernetes
    is_registered: bool | None = None
    node: KubeNode | None = None
    serves_api: bool | None = None
    api_reason: str = ""
    has_crashing_controller_manager: bool = False
    local_volumes: Set[str] | None = None
    no_room_reason: str | None = None
    """Set if a pod of this node fits only on nodes that are unavailable now."""
    separation_reason: str | None = None
    """Set if a drain would move a pod away from its data on this node's disk."""
    kubernetes_error: str | None = None
    """Set if the Kubernetes API did not answer."""

    # This run
    tried: Sequence[str] = ()
    """The actions that were begun. The observer drops those that expire when a node recovers."""
    error: str = ""
    asks_for_reboot: bool = False
    """Whether Talos has refused to apply the config without a reboot."""

    def since(self, *actions: Do) -> Sequence[str]:
        """Return what was tried after the last of these actions."""
        last = max((index for index, do in enumerate(self.tried) if do in actions), default=-1)
        return self.tried[last + 1 :]

    @property
    def was_restarted(self) -> bool:
        return any(do in RESTARTS for do in self.since(*RETURNS))

    @property
    def may_be_booted_by_oxide(self) -> bool:
        """Whether this run, or one that did not finish, may have created or restarted the node."""
        is_resumed = self.recorded is not None and self.recorded.journal is not None
        return self.is_new or is_resumed or any(do in RESTARTS for do in self.tried)

    @property
    def is_talos_silent(self) -> bool:
        return self.talos_error is not None

    @property
    def is_ready(self) -> bool:
        return bool(self.node and self.node.is_ready)

    @property
    def is_cordoned_by_oxide(self) -> bool:
        return bool(self.node and self.node.is_cordoned_by_oxide)

    @property
    def has_unfinished_change(self) -> bool:
        return bool(self.journal or (self.node and (self.node.change or self.node.needs_restoring)))

    @property
    def was_healthy(self) -> bool:
        """Whether the preview saw no reason to announce a repair."""
        preview = self.previewed
        return preview is not None and not (preview.looks_down or preview.has_unfinished_change)

    @property
    def is_voting(self) -> bool | None:
        return self.member.is_voting if self.member else None

    @property
    def has_etcd_alarm(self) -> bool:
        return bool(self.member and self.member.alarms)

    @property
    def down_reason(self) -> str | None:
        """The reason that the node looks down. None does not prove that it is healthy."""
        if self.power in (Power.OFF, Power.GONE):
            return f"its server is {self.power}"
        if self.is_voting is False:
            return "its etcd member is not healthy"
        if self.has_etcd_alarm:
            return "etcd has an alarm"
        if self.serves_api is False:
            return "its API server does not answer"
        return None if self.is_registered is None else not_ready_reason(self.node)

    @property
    def looks_down(self) -> bool:
        return self.down_reason is not None

    @property
    def is_down(self) -> bool:
        """Whether the node looks down, and that is no brief outage."""
        is_off = self.power in (Power.OFF, Power.GONE)
        return self.looks_down and (is_off or Do.AWAIT in self.tried or self.was_restarted)

    @property
    def was_configured_in_this_boot(self) -> bool:
        """Whether a config may be staged, or be in effect only in part."""
        return self._is_this_boot(self.journal.configured_in if self.journal else "")

    @property
    def has_unbooted_talos(self) -> bool:
        return self._is_this_boot(self.journal.installed_in if self.journal else "")

    def _is_this_boot(self, tag: str) -> bool:
        boot_id = self.boot_id or (self.node.boot_id if self.node else "")
        return tag != "" and tag in (ANY_BOOT, boot_tag(boot_id))

    def with_server(self, server: BoundServer | None) -> Self:
        """Pass None only if the server is known to be deleted."""
        if server is None:
            return replace(self, power=Power.GONE, server_type=None)
        return replace(
            self,
            power=Power.OFF if server.status == "off" else Power.ON,
            server_type=server.server_type.name,
            server_id=str(server.id),
            is_protected=any(server.protection.values()),
            journal=entry_of(server),
        )

    def with_node(self, node: KubeNode | None) -> Self:
        """Pass None only if the node is known to have no Node object."""
        return replace(self, is_registered=node is not None, node=node)


@dataclass(frozen=True, kw_only=True)
class ClusterView:
    nodes: Sequence[NodeView]
    """The nodes that have a turn, in the caller's order, and then all others."""
    members: Sequence[Member] | None = None
    """The etcd members, each with the name of its node."""
    is_bootstrapped: bool = True
    """False only if every control plane says that it has no etcd data."""
    max_unavailable: int = 1

    @property
    def control_planes(self) -> list[NodeView]:
        return [node for node in self.nodes if node.is_control_plane]

    def pool_peers(self, node: NodeView) -> list[NodeView]:
        return [peer for peer in self.nodes if peer.pool == node.pool and peer is not node]

    def node(self, name: str) -> NodeView:
        return next(node for node in self.nodes if node.name == name)
