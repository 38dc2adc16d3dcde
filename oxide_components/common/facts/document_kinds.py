"""
The kinds of machine config documents, by the Talos version that introduces them.

Source: pkg/machinery/config of siderolabs/talos at v1.13.0, v1.14.9 and v1.15.1. Pulumi's Talos
provider is built with v1.13.0 of that library.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from .versions import Minor, Version

NEWER_TALOS: Final = Minor(1, 14)
"""The first Talos version with document kinds that Pulumi's Talos provider cannot read."""

ISOLATION_TALOS: Final = Version(1, 14, 2)
"""The first release in which workload isolation works: it has the fix of siderolabs/talos#14374."""

SYSTEM_VOLUMES: Final = ("STATE", "EPHEMERAL")
"""
The partitions that every node has: STATE holds the machine config, and EPHEMERAL holds all other
data.
"""

ADDED_VOLUME_KINDS: Final = ("UserVolumeConfig", "RawVolumeConfig", "SwapVolumeConfig")
"""The document kinds that define volumes other than Talos' system volumes."""

MAIN_SECTIONS: Final = ("version", "debug", "persist", "machine", "cluster")
"""The top-level keys of the main (v1alpha1) document."""

PROVIDER_KINDS: Final = frozenset(
    """
    BlackholeRouteConfig BondConfig BridgeConfig DHCPv4Config DHCPv6Config DummyLinkConfig
    EnvironmentConfig EthernetConfig EventSinkConfig ExistingVolumeConfig ExtensionServiceConfig
    ExternalVolumeConfig HCloudVIPConfig HostnameConfig ImageVerificationConfig KmsgLogConfig
    KubeSpanConfig KubeSpanEndpointsConfig Layer2VIPConfig LinkAliasConfig LinkConfig
    NetworkDefaultActionConfig NetworkRuleConfig OOMConfig PCIDriverRebindConfig RawVolumeConfig
    RegistryAuthConfig RegistryMirrorConfig RegistryTLSConfig ResolverConfig RoutingRuleConfig
    SideroLinkConfig StaticHostConfig SwapVolumeConfig TCPProbeConfig TimeSyncConfig
    TrustedRootsConfig UserVolumeConfig VLANConfig VRFConfig VolumeConfig WatchdogTimerConfig
    WireguardConfig ZswapConfig
    """.split()  # noqa: SIM905
)
"""The document kinds that Pulumi's Talos provider and Talos 1.13 can read."""

_KEYS_OF_1_14: Final = {
    "DHCPv4Config": ("ignoreRoutes",),
    "ExistingVolumeConfig": ("scrub", "trim"),
    "OOMConfig": ("strictCgroupClassOrdering",),
    "RawVolumeConfig": ("encryption.allowDiscards",),
    "ResolverConfig": ("hostDNS", "nameservers.protocol", "nameservers.tlsServerName"),
    "SwapVolumeConfig": ("encryption.allowDiscards",),
    "TimeSyncConfig": ("ntp.useNTS",),
    "UserVolumeConfig": (
        "encryption.allowDiscards",
        "filesystem.type=btrfs",
        "filesystem.xfs",
        "scrub",
        "trim",
    ),
    "VolumeConfig": (
        "encryption.allowDiscards",
        "filesystem",
        "mount.disableAccessTime",
        "scrub",
        "trim",
    ),
}

_KINDS_OF_1_14: Final = frozenset(
    """
    BGPInstanceConfig CRIBaseRuntimeSpecConfig CRICustomizationConfig ContainerConfig EtcFileConfig
    FilesystemScrubConfig FilesystemTrimConfig HTTPProbeConfig ImageCacheConfig KernelModuleConfig
    KubeCoreDNSConfig KubeExternalManifestConfig KubeInlineManifestConfig KubeStaticPodConfig
    LVMLogicalVolumeConfig LVMVolumeGroupConfig RAIDArrayConfig SecurityProfileConfig SysctlConfig
    SysfsConfig UdevRulesConfig VethConfig DiscoveryServiceConfig
    """.split()  # noqa: SIM905
)

_TRIM_CHUNKS: Final = ("trim.chunkDelay", "trim.chunkSize", "trim.minLength")
_SCOPE: Final = "addresses.scope"

_KEYS_OF_1_15: Final = {
    "BGPInstanceConfig": (
        "neighbors.authPassword",
        "neighbors.ebgpMultiHop",
        "neighbors.gracefulRestart",
    ),
    "BondConfig": (_SCOPE, "primary"),
    "BridgeConfig": (_SCOPE,),
    "ContainerConfig": (
        "dependsOn.network",
        "devices",
        "lifecycle",
        "mounts.volume",
        "resources.limits.swap",
        "security.readOnlyRootFS",
        "security.seccompProfile",
    ),
    "DummyLinkConfig": (_SCOPE,),
    "EthernetConfig": ("flowControl", "selector"),
    "ExistingVolumeConfig": _TRIM_CHUNKS,
    "ExternalVolumeConfig": ("filesystemType=nfs", "mount.nfs"),
    "FilesystemTrimConfig": ("chunkDelay", "chunkSize", "minLength"),
    "KmsgLogConfig": ("extraTags",),
    "KubeSpanConfig": ("filters.peerEndpoints",),
    "LinkConfig": (_SCOPE,),
    "ResolverConfig": ("hostDNS.logLevel",),
    "SecurityProfileConfig": ("ignoreCtrlAltDelete", "selinuxCategories"),
    "UserVolumeConfig": (
        "mount.group",
        "mount.mode",
        "mount.owner",
        "volumeType=tmpfs",
        *_TRIM_CHUNKS,
    ),
    "VLANConfig": (_SCOPE,),
    "VRFConfig": (_SCOPE,),
    "VethConfig": (_SCOPE, f"peer.{_SCOPE}"),
    "VolumeConfig": _TRIM_CHUNKS,
    "WireguardConfig": (_SCOPE,),
}

_KINDS_OF_1_15: Final = frozenset(
    """
    CPUPartitionConfig CPUScalingConfig ContentLibraryConfig DiskSMARTConfig InlineDataVolumeConfig
    KubeAuthenticationWebhookConfig MacVLANConfig NetworkLinkIngressConfig SeccompProfileConfig
    StaticEndpointsConfig StoragePoolConfig VXLANConfig VirtualMachineConfig
    VirtualMachineProfileConfig WorkloadResourceConfig
    """.split()  # noqa: SIM905
)

NEWER_KINDS: Final = {
    **dict.fromkeys(_KINDS_OF_1_14, Version(1, 14, 0)),
    **dict.fromkeys(_KINDS_OF_1_15, Version(1, 15, 0)),
    "ImagePullConfig": Version(1, 15, 1),
}
"""
The first Talos release of each document kind that the provider cannot read, and that does not
conflict with any field that Oxide sets in a machine config.
"""

NEWER_KEYS: Final[Mapping[Version, Mapping[str, Sequence[str]]]] = {
    Version(1, 14, 0): _KEYS_OF_1_14,
    Version(1, 15, 0): _KEYS_OF_1_15,
}
"""
The keys and values that each Talos release adds to existing document kinds, by kind.

A new key is written as its dotted path. A new value of an existing key is written as `path=value`.
Paths have no list indexes: `nameservers.protocol` means `protocol` in any entry of `nameservers`.
"""

CONTAINERD_4_TALOS: Final = Minor(1, 15)
"""The first Talos version that gives containerd a config of version 4."""

REPLACED_FIELDS: Final = {
    "CRIBaseRuntimeSpecConfig": ("overrides",),
    "BGPInstanceConfig": ("advertise", "importRoutes", "neighbors"),
    "CPUPartitionConfig": ("virtualMachines.slices",),
    "ContainerConfig": ("lifecycle.healthCheck", "security.seccompProfile"),
    "KubeStaticPodConfig": ("pod",),
    "NetworkLinkIngressConfig": ("destinationAddresses",),
    "ResolverConfig": ("searchDomains.domains",),
    "SeccompProfileConfig": ("profile",),
    "VirtualMachineConfig": ("networking.interfaces", "cpu.topology.pinning.vcpus"),
}
"""
The lists and mappings that a strategic merge patch replaces instead of extending, by document kind.
Talos' source tags these fields with `merge:"replace"`.
"""


def _below(section: str, keys: str, **renamed: str) -> dict[str, str]:
    names = {key: key for key in keys.split()} | renamed
    return {key: f"{section}.{name}" for key, name in names.items()}


_OF_A_COMPONENT: Final = "image extraArgs env resources"

CONFLICTING_KINDS: Final[dict[str, dict[str, str]]] = {
    "DiscoveryIdentityConfig": {},
    "EtcdCAConfig": {},
    "EtcdMemberConfig": _below("cluster.etcd", "image extraArgs advertisedSubnets listenSubnets"),
    "KubeAPIServerCAConfig": {},
    "KubeAPIServerConfig": {
        **_below("cluster.apiServer", _OF_A_COMPONENT, certExtraSANs="certSANs"),
        "apiPort": "cluster.controlPlane.localAPIServerPort",
    },
    "KubeAdmissionControlConfig": {},
    "KubeAggregatorCAConfig": {},
    "KubeAuditPolicyConfig": {"configuration": "cluster.apiServer.auditPolicy"},
    "KubeAuthenticationConfig": {},
    "KubeAuthorizerConfig": {},
    "KubeClusterConfig": {
        "clusterName": "cluster.clusterName",
        "endpoint": "cluster.controlPlane.endpoint",
    },
    "KubeControllerManagerConfig": {
        **_below("cluster.controllerManager", _OF_A_COMPONENT),
        "enabled": "machine.controlPlane.controllerManager.disabled",
    },
    "KubeCredentialProviderConfig": {"configuration": "machine.kubelet.credentialProviderConfig"},
    "KubeEtcdEncryptionConfig": {},
    "KubeFlannelCNIConfig": {},
    "KubeNetworkConfig": {
        **_below("cluster.network", "dnsDomain podSubnets serviceSubnets"),
        "nodeCIDRMaskSizeIPv4": "cluster.controllerManager.extraArgs.node-cidr-mask-size-ipv4",
        "nodeCIDRMaskSizeIPv6": "",
    },
    "KubeNodeConfig": {
        **_below("machine.kubelet", "skipNodeRegistration registerWithFQDN nodeIP"),
        **_below(
            "machine", "", labels="nodeLabels", annotations="nodeAnnotations", taints="nodeTaints"
        ),
    },
    "KubePrismConfig": {"port": "machine.features.kubePrism.port"},
    "KubeProxyConfig": {
        **_below("cluster.proxy", "image mode extraArgs", enabled="disabled"),
        "config": "",
        "resources": "",
    },
    "KubeSchedulerConfig": {
        **_below("cluster.scheduler", f"{_OF_A_COMPONENT} config"),
        "enabled": "machine.controlPlane.scheduler.disabled",
    },
    "KubeServiceAccountConfig": {},
    "KubeTalosAPIAccessConfig": _below(
        "machine.features.kubernetesTalosAPIAccess", "allowedRoles allowedKubernetesNamespaces"
    ),
    "KubeletConfig": _below(
        "machine.kubelet",
        "image extraArgs clusterDNS defaultRuntimeSeccompProfileEnabled",
        config="extraConfig",
    ),
    "UnattendedInstallConfig": {"installer": "machine.install", "provisioning": "", "reboot": ""},
}
"""
The document kinds of Talos 1.14 and 1.15 that supersede fields which Oxide sets in the main
(v1alpha1) document.

If a config has both such a document and the old field, Talos rejects the config or ignores the
document.

Each key of the new document maps to the path of its old field, or to "" if it has no effect in a
cluster of Oxide. A kind without keys is translated as a whole, or not at all.
"""

OLD_FORM_KEYS: Final[dict[str, dict[str, str]]] = {
    "KubeAPIServerConfig": _below(
        "cluster.apiServer",
        "extraVolumes certSANs admissionControl auditPolicy authorizationConfig",
    ),
    "KubeAuthenticationConfig": {},
    "KubeControllerManagerConfig": _below("cluster.controllerManager", "extraVolumes"),
    "KubeNetworkConfig": _below("cluster.network", "cni"),
    "KubeNodeConfig": _below("machine", "nodeLabels nodeAnnotations nodeTaints"),
    "KubeSchedulerConfig": _below("cluster.scheduler", "extraVolumes"),
    "KubeletConfig": _below(
        "machine.kubelet",
        "extraMounts extraConfig nodeIP credentialProviderConfig disableManifestsDirectory",
    ),
}
"""The kinds that users delete to write the old form, with the paths of keys that only it has."""

ADMISSION: Final = "cluster.apiServer.admissionControl"
AUTHORIZERS: Final = "cluster.apiServer.authorizationConfig"

DISCOVERY_KIND: Final = "DiscoveryServiceConfig"
"""It conflicts only with `cluster.discovery`, which a config can do without."""

CONTROL_PLANE_KINDS: Final = frozenset(
    """
    KubeAPIServerConfig KubeAdmissionControlConfig KubeAuditPolicyConfig KubeAuthorizerConfig
    KubeControllerManagerConfig KubeSchedulerConfig KubeTalosAPIAccessConfig EtcdMemberConfig
    """.split()  # noqa: SIM905
)
"""The translated kinds that only apply to control planes."""
