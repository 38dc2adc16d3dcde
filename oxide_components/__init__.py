"""
Pulumi components that create and operate Talos Linux Kubernetes clusters on Hetzner Cloud.

Create a cluster with one component:

    import pulumi
    import oxide_components as oxide

    cluster = oxide.Cluster("prod", {"workers": 3, "pod_cidr": "10.0.128.0/17"})
    pulumi.export("prod", cluster.outputs)

Or build the same cluster from separate components:

    plane = oxide.ControlPlane(
        "cp",
        {
            "network": oxide.Network("network", {"pod_cidr": "10.0.128.0/17"}),
            "firewall": oxide.Firewall("firewall"),
            "image": oxide.Image("image"),
            "secrets": oxide.TalosSecrets("secrets"),
            "cluster_name": "prod",
        },
    )
    oxide.WorkerPool("worker", {"control_plane": plane, "count": 3})
    oxide.CiliumRelease("cilium", {"control_plane": plane})
    pulumi.export("prod", plane.outputs)

Set `pod_cidr` before you create the cluster. By default, it has room for only 32 nodes.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from oxide_components.components.arguments.spec_types import (
        FirewallSpec,
        ImageSpec,
        NetworkSpec,
        TalosSecretsSpec,
    )
    from oxide_components.components.arguments.typed_arguments import (
        AddonsDict,
        ApiDict,
        AutoscaleDict,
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

    from .components.cilium_release import CiliumRelease, CiliumReleaseSpec
    from .components.cluster import Cluster
    from .components.control_plane import ControlPlane, ControlPlaneSpec
    from .components.firewall import Firewall
    from .components.image import Image
    from .components.network import Network
    from .components.servers.join import JoinArgs
    from .components.talos_secrets import TalosSecrets
    from .components.worker_pool import WorkerPool, WorkerPoolSpec
    from .errors import ConfigError, OxideError
    from .programs.program import load_config
    from .provider.nodes.node_info import NodeInfo
    from .settings.cluster_config import ClusterConfig

__all__ = [
    "AddonsDict",
    "ApiDict",
    "AutoscaleDict",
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

_MODULES = (
    "errors",
    "components.arguments.typed_arguments",
    "components.cilium_release",
    "components.cluster",
    "components.control_plane",
    "components.firewall",
    "components.image",
    "components.network",
    "components.arguments.spec_types",
    "components.talos_secrets",
    "components.worker_pool",
    "programs.program",
    "components.servers.join",
    "provider.nodes.node_info",
    "settings.cluster_config",
)
"""The modules in which `__getattr__` searches for the names in `__all__`."""

# Hide `__getattr__` from type checkers. Otherwise they would accept any name, even a misspelled
# one, as an attribute of this package.
if not TYPE_CHECKING:

    def __getattr__(name: str) -> Any:
        """
        Import an exported name on first use.

        Pulumi starts Oxide's provider plugin, a module of this package, in every run. With eager
        imports here, the plugin would have to import the SDKs of the other providers, which only
        Pulumi programs need.
        """
        if name in __all__:
            for module in _MODULES:
                if hasattr(imported := import_module(f".{module}", __name__), name):
                    return getattr(imported, name)
        message = f"module {__name__!r} has no attribute {name!r}"
        if name.endswith("Args"):
            from .errors import MIGRATION

            message += f". A component takes a dictionary, such as ControlPlaneSpec. {MIGRATION}"
        raise AttributeError(message)

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
