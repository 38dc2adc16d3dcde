"""
Pulumi components that create and operate Talos Linux Kubernetes clusters on Hetzner Cloud.

Create a cluster with one component:

    import pulumi
    import oxide_components as oxide

    cluster = oxide.Cluster("prod", workers=3, pod_cidr="10.0.128.0/17")
    pulumi.export("prod", cluster.outputs)

Or build the same cluster from separate components:

    secrets = oxide.TalosSecrets("secrets")
    firewall = oxide.Firewall("firewall")
    network = oxide.Network("network", pod_cidr="10.0.128.0/17")
    plane = oxide.ControlPlane("cp", secrets=secrets, firewall=firewall, network=network)
    oxide.WorkerPool("worker", control_plane=plane, count=3)
    oxide.CiliumRelease("cilium", control_plane=plane)
    pulumi.export("prod", plane.outputs)

Set `pod_cidr` before you create the cluster. It limits the number of nodes.
"""

# The imports are lazy because Pulumi starts Oxide's provider plugin, a module of this package, in
# every run. Only programs need the SDKs of the other providers.
from typing import TYPE_CHECKING, NoReturn

lazy from oxide_components.cluster.nodes.node_info import NodeInfo
lazy from oxide_components.components.arguments.spec_types import (
    FirewallSpec,
    ImageSpec,
    NetworkSpec,
    TalosSecretsSpec,
)
lazy from oxide_components.components.arguments.typed_arguments import (
    AddonsDict,
    ApiDict,
    AutoscaleDict,
    AutoscalerDict,
    BackupDict,
    CiliumDict,
    CloudControllerDict,
    ClusterDict,
    CredentialDict,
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
    WaitConditionDict,
    WorkerPoolDict,
)

lazy from .components.cilium_release import CiliumRelease, CiliumReleaseSpec
lazy from .components.cluster import Cluster
lazy from .components.control_plane import ControlPlane, ControlPlaneSpec
lazy from .components.firewall import Firewall
lazy from .components.image import Image
lazy from .components.network import Network
lazy from .components.servers.join import JoinArgs
lazy from .components.talos_secrets import TalosSecrets
lazy from .components.worker_pool import WorkerPool, WorkerPoolSpec
lazy from .errors import MIGRATION as _MIGRATION
lazy from .errors import ConfigError, OxideError
lazy from .programs.program import load_config
lazy from .settings.cluster_config import ClusterConfig

__all__ = [
    "AddonsDict",
    "ApiDict",
    "AutoscaleDict",
    "AutoscalerDict",
    "BackupDict",
    "CiliumDict",
    "CiliumRelease",
    "CiliumReleaseSpec",
    "CloudControllerDict",
    "Cluster",
    "ClusterConfig",
    "ClusterDict",
    "ConfigError",
    "ControlPlane",
    "ControlPlaneSpec",
    "CredentialDict",
    "CsiDict",
    "ExtraRuleDict",
    "Firewall",
    "FirewallDict",
    "FirewallSpec",
    "Image",
    "ImageSpec",
    "JoinArgs",
    "MetadataAccessDict",
    "MetricsServerDict",
    "Network",
    "NetworkDict",
    "NetworkSpec",
    "NodeInfo",
    "OxideError",
    "PatchDict",
    "RolloutDict",
    "SnapshotBucketDict",
    "TaintDict",
    "TalosDict",
    "TalosSecrets",
    "TalosSecretsSpec",
    "WaitConditionDict",
    "WorkerPool",
    "WorkerPoolDict",
    "WorkerPoolSpec",
    "load_config",
]

# Hide `__getattr__` from type checkers. Otherwise they would accept any name, even a misspelled
# one, as an attribute of this package.
if not TYPE_CHECKING:

    def __getattr__(name: str) -> NoReturn:
        message = f"module {__name__!r} has no attribute {name!r}"
        if name.endswith("Args"):
            message += f". A component takes keywords, which ControlPlaneSpec lists, for example. {_MIGRATION}"
        raise AttributeError(message)
