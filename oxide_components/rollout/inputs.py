"""What every change of a node is told: the facts of its cluster, and which node it is."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Annotated

from oxide_components.engine.progress import is_interrupted
from oxide_components.engine.properties import SECRET, later, record
from oxide_components.errors import OxideError
from oxide_components.facts import naming
from oxide_components.kubernetes.drain import DrainTimeoutError
from oxide_components.nodes.cluster_node import DrainInputs
from oxide_components.nodes.node_info import NodeInfo
from oxide_components.settings.etcd_snapshots import Bucket


@dataclass(frozen=True, kw_only=True)
class WantedSystem:
    """The system that nodes are meant to run."""

    talos_version: str
    """Talos version, such as v1.13.9."""
    schematic_id: str
    kubernetes_version: str | None = None
    """Kubernetes version without v. None where it is none of these nodes' business."""
    cilium_version: str = ""
    """Version of Cilium; needed with a Kubernetes version."""
    talos_is_chosen: bool
    """Whether somebody has set the Talos version. One that is only on record moves no node."""
    kubernetes_is_chosen: bool = False
    """The same for Kubernetes."""
    held: Callable[[NodeInfo | None], str]
    """Setting that makes a node, or without one Kubernetes, wait. Empty for none."""


@record
class ChangeInputs(DrainInputs):
    """Facts of a cluster that every change of a node needs, beside its credentials and how nodes leave service."""

    max_unavailable: int = 1
    """How many workers of a pool may be out of service at a time."""
    node_timeout: float = 900
    """Seconds that a node may take to be healthy after it was created, changed or restarted: image pulls on Hetzner's slow days included."""
    skip_nodes: Sequence[str] = ()
    """Names of nodes that are left alone."""
    etcd_snapshot_directory: str | None = None
    """Where a snapshot of etcd is kept before an upgrade. Empty for none."""
    etcd_snapshot_bucket: Annotated[Bucket | None, SECRET] = None
    """Where that snapshot is uploaded."""


@record
class NodeInputs(ChangeInputs):
    """The node that is changed."""

    node_name: str
    role: str
    pool: str
    server_id: str = ""
    private_address: str = ""
    public_address: str = ""
    """Address that takes calls: the private one of a node without a public one."""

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
    """A node of a program. Only control planes are told where snapshots of etcd are kept."""
    if node["role"] != naming.ROLE_CONTROL_PLANE:
        rollout = replace(rollout, etcd_snapshot_directory=None, etcd_snapshot_bucket=None)
    return NodeInputs(
        **vars(rollout),
        node_name=later(node["name"]),
        role=node["role"],
        pool=node["pool"],
        server_id=later(node["server"].id),
        private_address=later(node["private_address"]),
        public_address=later(node["address"]),
    )


def failure(error: OxideError) -> str:
    """What a failed change says: the reason, and how to resume."""
    is_healthy = is_interrupted() or isinstance(error, DrainTimeoutError)
    fix = "Run" if is_healthy else "Correct the setting or repair the node, then run"
    return f"{error}. The remaining nodes were not changed. {fix} `pulumi up` again to resume"
