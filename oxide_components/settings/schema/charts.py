"""Declares the settings of Cilium and the add-ons: chart sources, Helm values and features."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Annotated, Any, ClassVar, Final, Literal

from oxide_components.common.facts import versions
from oxide_components.common.formats.spellings import chosen

from .declaration import BOOL_OR_MAPPING, INPUT, PERMANENT, Between, Format, settings_of
from .invalid_values import SettingsGroup
from .kinds import (
    CiliumVersion,
    CloudControllerVersion,
    CsiVersion,
    MetricsServerVersion,
    Path,
    Seconds,
)

_HCLOUD_CHARTS: Final = "https://charts.hetzner.cloud"

VOLUMES: Final = "hcloud-volumes"
"""The name of the StorageClass for unencrypted volumes."""

NO_STORAGE_CLASS: Final = "none"

ENCRYPTED_VOLUMES: Final = "hcloud-volumes-encrypted"
"""The name of the StorageClass for volumes that the nodes encrypt with LUKS."""

_STORAGE_CLASSES: Final = (VOLUMES, ENCRYPTED_VOLUMES, NO_STORAGE_CLASS)

StorageClass = Annotated[
    str,
    Format(
        lambda text: chosen(text, _STORAGE_CLASSES),
        "is not a storage class of the CSI add-on",
        f"use {VOLUMES}, {ENCRYPTED_VOLUMES} or {NO_STORAGE_CLASS}",
        choices=_STORAGE_CLASSES,
    ),
]

Encryption = Literal["none", "wireguard", "ipsec"]
Hubble = Literal["off", "metrics", "relay", "ui"]

MAX_IPSEC_KEY_ID: Final = 15
"""The highest IPsec key ID. Cilium stores it in four bits of the packet mark; 0 means no key."""


@dataclass(frozen=True, kw_only=True)
class CiliumModes(SettingsGroup):
    """The routing mode and the optional features of Cilium."""

    routing_mode: Annotated[Literal["tunnel", "native"], PERMANENT] = "tunnel"
    """
    How pod traffic is routed between nodes: `tunnel` (VXLAN) or `native` (routes in the Hetzner
    network). Cannot be changed later.
    """
    encryption: Encryption | None = None
    """
    Encryption of pod traffic between nodes: `none`, `wireguard` or `ipsec`. Default: `wireguard`
    for a new cluster. A change restarts Cilium.
    """
    hubble: Hubble = "metrics"
    """
    Hubble network observability: `off`, `metrics` (metrics on each node), `relay` (also
    cluster-wide flows) or `ui` (also the web interface). A change restarts Cilium.
    """
    gateway_api: bool = False
    """
    Enables Cilium's Gateway API support, and installs the Gateway API CRDs. A change restarts
    Cilium.
    """
    egress_gateway: bool = False
    """
    Enables CiliumEgressGatewayPolicy, which routes the internet traffic of selected pods through
    the IP address of one node. A change restarts Cilium.
    """
    bandwidth_manager: bool = False
    """
    Enables Cilium's bandwidth manager, which enforces the bandwidth annotations of pods. A change
    restarts Cilium.
    """
    node_ipam: bool = False
    """
    Enables node IPAM, which gives the nodes' public IP addresses to Services with
    `loadBalancerClass: io.cilium/node`. Requires `addons.cloudController`. A change restarts
    Cilium.
    """


@dataclass(frozen=True, kw_only=True)
class Chart(SettingsGroup):
    """The source, version and additional values of a Helm chart."""

    official: ClassVar[str]
    """The URL of the official chart's Helm repository."""

    version: str = ""
    """Version of the Helm chart."""
    values: Annotated[Mapping[str, Any], INPUT] = field(default_factory=dict)
    """Helm values, deep-merged into Oxide's defaults. Lists are replaced, not merged."""
    chart: Path = ""
    """
    Name of the chart in the repository, a local path such as `./charts/my-chart`, or an `oci://`
    reference.
    """
    repository: str = ""
    """
    URL of the Helm repository. Default: the official repository, unless `chart` is a path or an
    `oci://` reference.
    """

    @property
    def address(self) -> str | None:
        """The URL of the Helm repository, or None if the chart is a path or an OCI reference."""
        return None if "/" in self.chart else self.repository or self.official


@dataclass(frozen=True, kw_only=True)
class CloudController(Chart):
    """The Helm chart of Hetzner's cloud controller manager (CCM)."""

    official = _HCLOUD_CHARTS
    version: CloudControllerVersion = versions.HCLOUD_CCM_CHART_VERSION
    chart: Path = "hcloud-cloud-controller-manager"


@dataclass(frozen=True, kw_only=True)
class CsiAddon(Chart):
    """The Helm chart and the storage classes of Hetzner's CSI driver."""

    official = _HCLOUD_CHARTS
    version: CsiVersion = versions.HCLOUD_CSI_CHART_VERSION
    chart: Path = "hcloud-csi"
    encrypted_storage_class: bool | None = None
    """
    Adds the StorageClass `hcloud-volumes-encrypted`, whose volumes the nodes encrypt with LUKS.
    A destroy that keeps volumes stops until you have saved the passphrase (docs/destroy.md).
    Default: true for a new cluster, unless `values` replaces the `storageClasses`.
    """
    default_storage_class: StorageClass | None = None
    """
    Default StorageClass for PVCs: `hcloud-volumes`, `hcloud-volumes-encrypted` or `none`. Default:
    the encrypted class for a new cluster, unless a restore or migration brings a default class.
    """
    reclaim_policy: Literal["Retain", "Delete"] | None = None
    """
    Whether the storage classes keep a volume when its PVC is deleted (`Retain`), or delete it with
    its data (`Delete`). Default: `Retain`, but a class that the cluster already has keeps its
    policy (docs/storage.md).
    """


@dataclass(frozen=True, kw_only=True)
class MetricsServer(Chart):
    """The Helm chart of metrics-server."""

    official = "https://kubernetes-sigs.github.io/metrics-server/"
    version: MetricsServerVersion = ""
    """Version of the Helm chart. Default: 3.14.0, or 3.13.1 before Kubernetes 1.34."""
    chart: Path = "metrics-server"


@dataclass(frozen=True, kw_only=True)
class CiliumSettings(CiliumModes, Chart):
    """The Helm chart and the features of Cilium, the cluster's network plugin (CNI)."""

    official = "https://helm.cilium.io"
    version: CiliumVersion = ""
    """
    Version of the Cilium chart. Default: new clusters get the version that this release of Oxide
    recommends, and existing clusters keep their version. A change restarts Cilium.
    """
    values: Annotated[Mapping[str, Any], INPUT] = field(default_factory=dict)
    """
    Helm values, deep-merged into Oxide's defaults. Lists are replaced, not merged. A change
    restarts Cilium.
    """
    chart: Path = "cilium"
    timeout: Seconds = 900
    """Seconds that the rollout of Cilium's pods may make no progress."""
    ipsec_key_id: Annotated[int, Between(1, MAX_IPSEC_KEY_ID)] = 1
    """ID of the IPsec key, 1 to 15. Change it to rotate the key (docs/upgrades.md)."""
    gateway_api_manifest: Path | None = None
    """
    Alternative source of the Gateway API CRDs, for when the official download is unreachable: the
    path of a file, or a URL followed by `#sha256=` and the file's checksum. At most 4 MiB.
    """


@dataclass(frozen=True, kw_only=True)
class Addons(SettingsGroup):
    """The optional add-ons of a cluster. An add-on that is not set is disabled."""

    cloud_controller: Annotated[CloudController | None, BOOL_OR_MAPPING] = None
    """
    Hetzner's cloud controller manager (CCM). It sets the provider IDs and public IP addresses of
    nodes, creates load balancers for Services, and creates the pod routes for native routing.
    """
    csi: Annotated[CsiAddon | None, BOOL_OR_MAPPING] = None
    """Hetzner's CSI driver, which provisions volumes for PVCs."""
    metrics_server: Annotated[MetricsServer | None, BOOL_OR_MAPPING] = None
    """
    Installs metrics-server, for `kubectl top` and pod autoscaling (HPA). Also installs a controller
    that approves the kubelets' requests for serving certificates.
    """

    @property
    def enabled(self) -> list[Chart]:
        charts = (getattr(self, addon.name) for addon in settings_of(Addons))
        return [chart for chart in charts if chart]


_CHARTS: Final[Mapping[str, type[Chart]]] = {
    "cilium": CiliumSettings,
    **{f"addons.{addon.key}": addon.type for addon in settings_of(Addons)},
}

OFFICIAL: Final = frozenset(chart.official for chart in _CHARTS.values())
"""The URLs of the official Helm repositories of Cilium and the add-ons."""

SETTING_OF_RELEASE: Final = {chart.chart: setting for setting, chart in _CHARTS.items()}
