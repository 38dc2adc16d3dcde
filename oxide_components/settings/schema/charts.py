"""Helm charts in a stack: where each comes from, what the user adds to its values, and what Cilium does."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Annotated, Any, ClassVar, Final, Literal

from oxide_components.facts import versions
from oxide_components.formats.spellings import chosen

from .declaration import BOOL_OR_MAPPING, Between, Form
from .kinds import ChartVersion, CiliumVersion, Path, Seconds
from .unread import Part

_HCLOUD_CHARTS: Final = "https://charts.hetzner.cloud"

VOLUMES: Final = "hcloud-volumes"
"""Storage class of plain volumes."""

NO_STORAGE_CLASS: Final = "none"

ENCRYPTED_VOLUMES: Final = "hcloud-volumes-encrypted"
"""Storage class of volumes that nodes encrypt (LUKS) before they write to them."""

StorageClass = Annotated[
    str,
    Form(
        lambda text: chosen(text, (VOLUMES, ENCRYPTED_VOLUMES, NO_STORAGE_CLASS)),
        "is not a class of this add-on",
        f"use {VOLUMES}, {ENCRYPTED_VOLUMES} or {NO_STORAGE_CLASS}",
    ),
]

Encryption = Literal["none", "wireguard", "ipsec"]
Hubble = Literal["off", "metrics", "relay", "ui"]

MAX_IPSEC_KEY_ID: Final = 15
"""Cilium carries the key's id in four bits of a packet's mark; 0 is no key."""


@dataclass(frozen=True, kw_only=True)
class CiliumModes(Part):
    """What a cluster's network does beyond connecting pods."""

    routing_mode: Literal["tunnel", "native"] = "tunnel"
    """How packets get from node to node: `tunnel` (inside VXLAN) or `native` (by the routes of the Hetzner network). Fixed."""
    encryption: Encryption = "none"
    """Encryption of packets between pods of two nodes: `none`, `wireguard` or `ipsec`. A change restarts Cilium."""
    hubble: Hubble = "metrics"
    """Observation of traffic: `off`, `metrics` (on each node), `relay` (over all nodes too) or `ui` (in a web interface too). A change restarts Cilium."""
    gateway_api: bool = False
    """Whether Cilium serves Gateways; needs their CustomResourceDefinitions. A change restarts Cilium."""
    egress_gateway: bool = False
    """Enables CiliumEgressGatewayPolicy, with which chosen pods reach the internet from the address of one node. A change restarts Cilium."""
    bandwidth_manager: bool = False
    """Whether pods' bandwidth annotations are obeyed. A change restarts Cilium."""
    node_ipam: bool = False
    """Gives services with `loadBalancerClass: io.cilium/node` the public addresses of nodes. Needs `addons.cloudController`. A change restarts Cilium."""


@dataclass(frozen=True, kw_only=True)
class Chart(Part):
    """A Helm chart, and what the user adds to its values."""

    official: ClassVar[str]
    """Helm repository of the official chart."""

    version: ChartVersion = ""
    """Version of the chart."""
    values: Mapping[str, Any] = field(default_factory=dict)
    """Helm values, merged over Oxide's mapping by mapping; lists are replaced whole."""
    chart: Path = ""
    """Name of the chart in the repository, a path such as `./charts/cilium`, or an `oci://` reference."""
    repository: str = ""
    """Helm repository. Default: the official one; none where the chart is a path or a reference."""

    @property
    def address(self) -> str | None:
        """Helm repository to ask; None where the chart is a path or a reference."""
        return None if "/" in self.chart else self.repository or self.official


@dataclass(frozen=True, kw_only=True)
class CloudController(Chart):
    """Hetzner's cloud controller manager."""

    official = _HCLOUD_CHARTS
    version: ChartVersion = versions.HCLOUD_CCM_CHART_VERSION
    chart: Path = "hcloud-cloud-controller-manager"


@dataclass(frozen=True, kw_only=True)
class CsiAddon(Chart):
    """The storage driver."""

    official = _HCLOUD_CHARTS
    version: ChartVersion = versions.HCLOUD_CSI_CHART_VERSION
    chart: Path = "hcloud-csi"
    encrypted_storage_class: bool = False
    """Adds the storage class `hcloud-volumes-encrypted`, whose volumes nodes encrypt (LUKS). A destroy deletes the passphrase (docs/operations.md, Destroying)."""
    default_storage_class: StorageClass = VOLUMES
    """Class of claims that name none: `hcloud-volumes`, `hcloud-volumes-encrypted` or `none`."""


@dataclass(frozen=True, kw_only=True)
class MetricsServer(Chart):
    """metrics-server."""

    official = "https://kubernetes-sigs.github.io/metrics-server/"
    version: ChartVersion = versions.METRICS_SERVER_CHART_VERSION
    chart: Path = "metrics-server"


@dataclass(frozen=True, kw_only=True)
class CiliumSettings(CiliumModes, Chart):
    """The cluster's network: Cilium's chart, and what it does beyond connecting pods."""

    official = "https://helm.cilium.io"
    version: CiliumVersion = ""
    """Version of the chart. Default: the cluster's. A change restarts Cilium."""
    values: Mapping[str, Any] = field(default_factory=dict)
    """Helm values, merged over Oxide's mapping by mapping; lists are replaced whole. A change restarts Cilium."""
    chart: Path = "cilium"
    timeout: Seconds = 900
    """Seconds that Helm may wait for Cilium's pods."""
    ipsec_key_id: Annotated[int, Between(1, MAX_IPSEC_KEY_ID)] = 1
    """Number of the IPsec key, 1 to 15. A new number creates a new key (docs/operations.md)."""
    gateway_api_manifest: Path | None = None
    """File with the Gateway API's definitions, or its address followed by `#sha256=` and its checksum, where the official ones cannot be reached."""


OFFICIAL: Final = frozenset({_HCLOUD_CHARTS, MetricsServer.official, CiliumSettings.official})
"""The official Helm repositories."""


@dataclass(frozen=True, kw_only=True)
class Addons(Part):
    """What the cluster has besides Cilium. None means off."""

    cloud_controller: Annotated[CloudController | None, BOOL_OR_MAPPING] = None
    """Hetzner's cloud controller manager: provider ids and public addresses of nodes, load balancers of Services, pod routes for native routing."""
    csi: Annotated[CsiAddon | None, BOOL_OR_MAPPING] = None
    """Hetzner's CSI driver: volumes for claims."""
    metrics_server: Annotated[MetricsServer | None, BOOL_OR_MAPPING] = None
    """metrics-server, for `kubectl top` and the autoscaling of pods, with an approver for the kubelets' certificates."""
