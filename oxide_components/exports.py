"""What `oxide_components` exports."""

from .addons.cilium import CiliumRelease, CiliumReleaseArgs
from .cluster.component import Cluster
from .cluster.identity import ClusterIdentity, ClusterIdentityArgs
from .cluster.program import load_config
from .cluster.typed_arguments import (
    AddonsDict,
    ApiDict,
    AutoscaleDict,
    BackupDict,
    CiliumDict,
    CloudControllerDict,
    ClusterDict,
    CsiDict,
    ExtraRuleDict,
    FirewallDict,
    MetadataAccessDict,
    MetricsServerDict,
    NetworkDict,
    PatchDict,
    RolloutDict,
    SnapshotBucketDict,
    TaintDict,
    TalosDict,
    WorkerPoolDict,
)
from .cluster.worker_pool import WorkerPool
from .errors import ConfigError, OxideError
from .hetzner.firewall import Firewall, FirewallArgs
from .hetzner.load_balancer import ApiLoadBalancer, ApiLoadBalancerArgs, LoadBalancerAccess
from .hetzner.network import Network, NetworkArgs
from .nodes.cluster_args import ClusterArgs
from .nodes.control_plane import ControlPlane
from .nodes.control_plane_args import ControlPlaneArgs
from .nodes.join import JoinArgs
from .nodes.node_info import NodeInfo, RosterNode
from .nodes.workers import TaintArgs, WorkerPoolArgs
from .settings.charts import CiliumModes
from .settings.cilium_values import cilium_values
from .settings.cluster_config import ClusterConfig
from .settings.schema import ExtraRule
from .talos.machine_secrets import TalosSecrets, TalosSecretsArgs

__all__ = [
    "AddonsDict",
    "ApiDict",
    "ApiLoadBalancer",
    "ApiLoadBalancerArgs",
    "AutoscaleDict",
    "BackupDict",
    "CiliumDict",
    "CiliumModes",
    "CiliumRelease",
    "CiliumReleaseArgs",
    "CloudControllerDict",
    "Cluster",
    "ClusterArgs",
    "ClusterConfig",
    "ClusterDict",
    "ClusterIdentity",
    "ClusterIdentityArgs",
    "ConfigError",
    "ControlPlane",
    "ControlPlaneArgs",
    "CsiDict",
    "ExtraRule",
    "ExtraRuleDict",
    "Firewall",
    "FirewallArgs",
    "FirewallDict",
    "JoinArgs",
    "LoadBalancerAccess",
    "MetadataAccessDict",
    "MetricsServerDict",
    "Network",
    "NetworkArgs",
    "NetworkDict",
    "NodeInfo",
    "OxideError",
    "PatchDict",
    "RolloutDict",
    "RosterNode",
    "SnapshotBucketDict",
    "TaintArgs",
    "TaintDict",
    "TalosDict",
    "TalosSecrets",
    "TalosSecretsArgs",
    "WorkerPool",
    "WorkerPoolArgs",
    "WorkerPoolDict",
    "cilium_values",
    "load_config",
]
