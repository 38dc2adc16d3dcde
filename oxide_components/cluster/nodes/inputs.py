"""Inputs shared by all resources that change a node: cluster-wide settings and the node itself."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, fields, replace
from typing import Any

from hcloud.servers import BoundServer

from oxide_components.clients.kubernetes.drain import DrainTimeoutError
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.backups.etcd_snapshot import SnapshotInputs
from oxide_components.cluster.hetzner.project import public_address
from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.common.process.progress import is_interrupted
from oxide_components.engine.properties import cast_input, record
from oxide_components.errors import OxideError
from oxide_components.settings.schema.wait_conditions import WaitCondition

from .node_info import NodeInfo

DRAIN_TIMEOUT = 600


@record
class DrainInputs(ClusterAccess):
    drain_timeout: float = DRAIN_TIMEOUT
    """Seconds for each node."""
    wait_for: Sequence[WaitCondition] = ()
    """The `rollout.waitFor` conditions that must hold before each drain."""
    load_balancer: str = ""
    """The name of the API load balancer, or empty if there is none."""


@dataclass(frozen=True, kw_only=True)
class WantedSystem:
    """The desired Talos and Kubernetes versions of a group of nodes."""

    talos_version: str
    """Talos version, such as v1.13.9."""
    schematic_id: str
    pins_schematic: bool = False
    schematic_source: Sequence[str] = ()
    kubernetes_version: str | None = None
    """Version without the `v` prefix. None if the nodes' component does not upgrade Kubernetes."""
    cilium_version: str = ""
    """Cilium version. Required if `kubernetes_version` is set."""
    talos_is_chosen: bool
    """Whether the user set `talos_version`. If not, it is from the state and upgrades no node."""
    kubernetes_is_chosen: bool = False
    """Whether the user set the Kubernetes version."""
    held: Callable[[NodeInfo | None], str]
    """Returns the setting, if any, that pauses Talos upgrades of a node, or Kubernetes for None."""


@record
class ChangeInputs(DrainInputs, SnapshotInputs):
    """The cluster-wide settings of a rolling update."""

    max_unavailable: int = 1
    """Maximum number of workers in a pool that can be unavailable at the same time."""
    node_timeout: float = 900
    """Seconds for a node to become healthy. The default allows for slow image pulls at Hetzner."""
    skip_nodes: Sequence[str] = ()
    """Names of the nodes that rolling updates skip."""


@record
class NodeInputs(ChangeInputs):
    """One node to update, and the cluster-wide settings of the rolling update."""

    node_name: str
    role: str
    pool: str
    server_id: str = ""
    private_address: str = ""
    public_address: str = ""
    """The private address if the node has no public one."""

    @property
    def id(self) -> str:
        return self.node_name

    @property
    def is_control_plane(self) -> bool:
        return self.role == naming.ROLE_CONTROL_PLANE

    @property
    def is_skipped(self) -> bool:
        return self.node_name in self.skip_nodes


def node_inputs(node: NodeInfo, rollout: ChangeInputs) -> NodeInputs:
    """Build the inputs for one node. Only control planes get the etcd snapshot settings."""
    if node["role"] != naming.ROLE_CONTROL_PLANE:
        rollout = replace(rollout, etcd_snapshot_directory=None, etcd_snapshot_bucket=None)
    return NodeInputs(
        **vars(rollout),
        node_name=cast_input(node["name"]),
        role=node["role"],
        pool=node["pool"],
        server_id=cast_input(node["server"].id),
        private_address=cast_input(node["private_address"]),
        public_address=cast_input(node["address"]),
    )


def inputs_of(cluster: DrainInputs, **node: str) -> NodeInputs:
    """Return the cluster-wide inputs of any resource, with the fields of one node."""
    names = (member.name for member in fields(ChangeInputs) if hasattr(cluster, member.name))
    given: dict[str, Any] = {name: getattr(cluster, name) for name in names} | node
    return NodeInputs(**given)


def inputs_of_server(cluster: ChangeInputs, wanted: WantedNode, server: BoundServer) -> NodeInputs:
    """Build the inputs for one node from its server, without its `Node` resource."""
    private = private_address(cluster, wanted.name, server)
    return inputs_of(
        cluster,
        node_name=wanted.name,
        role=wanted.role,
        pool=wanted.pool,
        server_id=str(server.id),
        private_address=private,
        public_address=public_address(server) or private,
    )


def private_address(cluster: ChangeInputs, name: str, server: BoundServer) -> str:
    fixed = {endpoint.name: endpoint.private_address for endpoint in cluster.control_planes}
    return fixed.get(name) or next((str(link.ip) for link in server.private_net), "")


def failure(error: OxideError) -> str:
    """Return the message for a failed node update: the error, and how to resume."""
    is_healthy = is_interrupted() or isinstance(error, DrainTimeoutError)
    fix = "Run" if is_healthy else "Correct the setting or repair the node, then run"
    return f"{error}. The remaining nodes were not changed. {fix} `pulumi up` again to resume"
