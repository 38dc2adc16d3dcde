"""What `oxide_components` exports. `as` tells type checkers that a name is exported."""

import typing

from .cluster.identity import ClusterIdentity as ClusterIdentity
from .cluster.identity import ClusterIdentityArgs as ClusterIdentityArgs
from .cluster.typed_arguments import AddonsDict as AddonsDict
from .cluster.typed_arguments import ApiDict as ApiDict
from .cluster.typed_arguments import AutoscaleDict as AutoscaleDict
from .cluster.typed_arguments import BackupDict as BackupDict
from .cluster.typed_arguments import CiliumDict as CiliumDict
from .cluster.typed_arguments import CloudControllerDict as CloudControllerDict
from .cluster.typed_arguments import ClusterDict as ClusterDict
from .cluster.typed_arguments import CsiDict as CsiDict
from .cluster.typed_arguments import ExtraRuleDict as ExtraRuleDict
from .cluster.typed_arguments import FirewallDict as FirewallDict
from .cluster.typed_arguments import MetadataAccessDict as MetadataAccessDict
from .cluster.typed_arguments import MetricsServerDict as MetricsServerDict
from .cluster.typed_arguments import NetworkDict as NetworkDict
from .cluster.typed_arguments import PatchDict as PatchDict
from .cluster.typed_arguments import RolloutDict as RolloutDict
from .cluster.typed_arguments import SnapshotBucketDict as SnapshotBucketDict
from .cluster.typed_arguments import TaintDict as TaintDict
from .cluster.typed_arguments import TalosDict as TalosDict
from .cluster.typed_arguments import WaitConditionDict as WaitConditionDict
from .cluster.typed_arguments import WorkerPoolDict as WorkerPoolDict
from .components.api_load_balancer import ApiLoadBalancer as ApiLoadBalancer
from .components.api_load_balancer import ApiLoadBalancerArgs as ApiLoadBalancerArgs
from .components.api_load_balancer import LoadBalancerAccess as LoadBalancerAccess
from .components.cilium_release import CiliumRelease as CiliumRelease
from .components.cilium_release import CiliumReleaseArgs as CiliumReleaseArgs
from .components.cluster import Cluster as Cluster
from .components.control_plane import ControlPlane as ControlPlane
from .components.control_plane import ControlPlaneArgs as ControlPlaneArgs
from .components.firewall import Firewall as Firewall
from .components.firewall import FirewallArgs as FirewallArgs
from .components.network import Network as Network
from .components.network import NetworkArgs as NetworkArgs
from .components.talos_secrets import TalosSecrets as TalosSecrets
from .components.talos_secrets import TalosSecretsArgs as TalosSecretsArgs
from .components.worker_pool import WorkerPool as WorkerPool
from .errors import ConfigError as ConfigError
from .errors import OxideError as OxideError
from .nodes.cluster_args import ClusterArgs as ClusterArgs
from .nodes.join import JoinArgs as JoinArgs
from .nodes.node_info import NodeInfo as NodeInfo
from .nodes.node_info import RosterNode as RosterNode
from .nodes.workers import TaintArgs as TaintArgs
from .nodes.workers import WorkerPoolArgs as WorkerPoolArgs
from .programs.program import load_config as load_config
from .settings.cilium_values import cilium_values as cilium_values
from .settings.cluster_config import ClusterConfig as ClusterConfig
from .settings.schema.charts import CiliumModes as CiliumModes
from .settings.schema.settings import ExtraRule as ExtraRule

# Type checkers would take a computed list for an empty one.
if not typing.TYPE_CHECKING:
    __all__ = [name for name in dir() if not name.startswith("_") and name != "typing"]
