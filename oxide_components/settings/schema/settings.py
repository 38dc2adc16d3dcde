"""
Declares every stack setting with its name, type, bounds, default and description.

The parser follows the annotations. `python -m scripts.settings_reference` generates the settings in
Pulumi.yaml and the tables in docs/configuration.md, and a test fails if they are out of date. In a
stack file, the names are in camelCase.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network
from typing import Annotated, Final, Literal

from oxide_components.common.facts.addressing import AddressPlan
from oxide_components.common.facts.firewall_rules import CURRENT, DEFAULT_WORKER_INGRESS_PORTS
from oxide_components.common.facts.hetzner_limits import (
    MAX_SERVERS_PER_NETWORK,
    Architecture,
    alternatives,
    server_type_architecture,
)
from oxide_components.common.facts.naming import DEFAULT_WORKER_POOL

from . import kinds
from .charts import Addons as Addons
from .charts import CiliumSettings as CiliumSettings
from .declaration import INPUT, MAY_BE_EMPTY, NEVER_SHOWN, PERMANENT, SECRET, Between, settings_of
from .entries import ExtraRule as ExtraRule
from .entries import MetadataAccess as MetadataAccess
from .entries import Taint as Taint
from .entries import WorkerPoolConfig as WorkerPoolConfig
from .invalid_values import SettingsGroup
from .kinds import Patch as Patch
from .kinds import Role as Role
from .wait_conditions import WaitCondition

MAX_CONTROL_PLANES: Final = 9
"""The maximum number of control planes. Each additional etcd member slows down writes."""

MAX_UNAVAILABLE: Final = 10
"""
The upper limit of `rollout.maxUnavailable`, the number of a pool's workers that are updated at
once.

Each node update needs a talosctl process and connections on the machine that runs Pulumi. To
replace more workers at once, raise the pool's `generation`.
"""


@dataclass(frozen=True, kw_only=True)
class SnapshotBucket(SettingsGroup):
    """An S3-compatible bucket that stores etcd snapshots."""

    endpoint: Annotated[str, INPUT] = ""
    """
    Required. URL of the S3 endpoint, such as `https://fsn1.your-objectstorage.com` for Hetzner
    Object Storage in Falkenstein.
    """
    bucket: Annotated[str, INPUT] = ""
    """Required. Name of an existing bucket."""
    region: Annotated[str, INPUT] = ""
    """
    Region of the bucket. Default: the region in the hostname of a Hetzner, AWS, Scaleway or
    OVHcloud endpoint, otherwise `us-east-1`.
    """
    prefix: Annotated[str, INPUT] = ""
    """Key prefix (folder) of the snapshots in the bucket. Default: `clusterName`."""
    access_key: Annotated[str, INPUT] = ""
    """
    S3 access key. Default: both keys come from the standard AWS sources, such as
    `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`.
    """
    secret_key: Annotated[str, NEVER_SHOWN, INPUT] = ""
    """S3 secret key. Set it with `--secret`."""
    age_public_key: Annotated[kinds.AgeKey | None, INPUT] = None
    """
    Public [age](https://age-encryption.org) key with which snapshots are encrypted before the
    upload. Default: no encryption.
    """


@dataclass(frozen=True, kw_only=True)
class NetworkSettings(SettingsGroup):
    """The private network, and the public IP addresses of the nodes."""

    id: Annotated[kinds.Id | None, INPUT, PERMANENT] = None
    """
    ID of an existing Hetzner network in which to create the control plane and worker subnets. Its
    CIDR must equal `network.cidr`. `pulumi destroy` does not delete this network. Default: a new
    network. Cannot be changed later.
    """
    cidr: Annotated[IPv4Network, PERMANENT] = IPv4Network("10.0.0.0/21")
    """
    CIDR of the Hetzner network: a private (RFC 1918) /8 to /24. Hetzner uses its first IP address
    as the gateway. Cannot be changed later.
    """
    control_plane_subnet: Annotated[IPv4Network, PERMANENT] = IPv4Network("10.0.0.0/24")
    """
    Subnet CIDR of the control planes, which get the static IP addresses .11, .12 and so on. Cannot
    be changed later.
    """
    worker_subnet: Annotated[IPv4Network, PERMANENT] = IPv4Network("10.0.1.0/24")
    """
    Subnet CIDR of the workers, whose IP addresses Hetzner assigns. It should come after the control
    plane subnet, because other servers that you attach to the network get IP addresses from the
    last subnet. Cannot be changed later.
    """
    node_cidr_mask_size: Annotated[int, Between(1, 32), PERMANENT] = 25
    """
    Prefix length of the CIDR that each node gets from `podCidr` for its pods. A /25 gives a node
    126 IP addresses, enough for the kubelet's default of 110 pods. Cannot be changed later.
    """
    public_nodes: Annotated[Literal["all", "controlPlanes", "none"], PERMANENT] = "all"
    """
    Which nodes get public IP addresses: `all`, `controlPlanes` or `none`. Cannot be changed later.
    """
    nat_gateway: IPv4Address | None = None
    """
    Private IP address of a NAT gateway for nodes without public IP addresses. Choose one outside
    `network.workerSubnet`, `podCidr` and `serviceCidr`.
    """
    ipv6: bool = True
    """
    Whether nodes get public IPv6 addresses. Kubernetes itself uses only IPv4. Cannot be enabled
    later if `network.rdns` is set. For new nodes only.
    """
    rdns: str | None = None
    """
    Reverse DNS (PTR) name of the nodes' public IP addresses, such as `{name}.example.com`. `{name}`
    is replaced with the server's name.
    """

    @property
    def public_control_planes(self) -> bool:
        return self.public_nodes != "none"

    @property
    def public_workers(self) -> bool:
        return self.public_nodes == "all"


@dataclass(frozen=True, kw_only=True)
class ApiSettings(SettingsGroup):
    """Access to the Kubernetes and Talos APIs from outside the cluster."""

    access: Literal["public", "private"] = "public"
    """
    How you reach the Kubernetes and Talos APIs. `public` uses the public IP addresses, which the
    firewalls open to `adminCidrs`. `private` closes them and uses the private IP addresses, so you
    need a VPN.
    """
    load_balancer: Literal["none", "private", "public"] = "none"
    """
    Load balancer in front of the Kubernetes API: `none`, `private` (reachable only in the cluster's
    network) or `public`.
    """
    load_balancer_type: kinds.LoadBalancerType = "lb11"
    """Hetzner type of the API load balancer."""
    allow_public: bool = False
    """
    Allows `adminCidrs` and `firewall.rules` to open the Kubernetes and Talos APIs to the whole
    internet. The APIs still require client certificates, but anyone can connect. Must be true for a
    public load balancer.
    """


@dataclass(frozen=True, kw_only=True)
class FirewallSettings(SettingsGroup):
    """Firewall rules in addition to those for the Kubernetes and Talos APIs."""

    worker_ports: tuple[kinds.PortNumber, ...] = DEFAULT_WORKER_INGRESS_PORTS
    """TCP ports of the workers that are open to the internet."""
    rules: tuple[ExtraRule, ...] = ()
    """Additional rules for the Hetzner firewalls."""
    metadata_access: tuple[MetadataAccess, ...] = ()
    """Pods that are allowed to reach Hetzner's metadata service."""


@dataclass(frozen=True, kw_only=True)
class PatchSettings(SettingsGroup):
    """Strategic merge patches for the Talos machine configs."""

    all: Annotated[tuple[Patch, ...], INPUT] = ()
    """Machine config patches for all nodes. A change may drain the nodes."""
    control_planes: Annotated[tuple[Patch, ...], INPUT] = ()
    """
    Machine config patches for control planes, applied after `talos.patches.all`. A change may drain
    the nodes.
    """
    workers: Annotated[tuple[Patch, ...], INPUT] = ()
    """
    Machine config patches for workers, applied after `talos.patches.all`. A change may drain the
    nodes.
    """


@dataclass(frozen=True, kw_only=True)
class TalosSettings(SettingsGroup):
    """The Talos image, system extensions and machine config patches of the nodes."""

    image: Annotated[kinds.ImageReference | None, INPUT] = None
    """
    Your own Hetzner snapshot with Talos, from which servers boot: its ID, or a label selector such
    as `os=talos`, which selects the newest matching snapshot of each architecture. Default: Oxide
    creates a snapshot. For new nodes only.
    """
    extensions: tuple[kinds.Extension, ...] = ()
    """
    Official Talos system extensions to install on all nodes, such as `[siderolabs/iscsi-tools]`. A
    change drains the nodes.
    """
    schematic_id: kinds.Schematic = ""
    """
    ID of the Talos Image Factory schematic for the nodes' images. Default: the ID of a schematic
    that contains `talos.extensions`. A change drains the nodes.
    """
    disk_encryption: bool | None = None
    """
    Encrypts the Talos partitions STATE and EPHEMERAL with a key that is derived from the server's
    UUID (docs/talos.md). Default: true for a new cluster, except for a partition that a patch gives
    its own keys. For new nodes only.
    """
    workload_isolation: bool | None = None
    """
    Runs the kubelet and all pods in PID and mount namespaces that are separate from those of Talos'
    own services. Requires Talos 1.14; before 1.14.2, nodes are NotReady for minutes after each
    boot. Default: true for a new cluster, with some exceptions (docs/talos.md). A change drains the
    nodes.
    """
    filesystem_trim: bool | None = None
    """
    Discards the unused blocks of each node's filesystems once a week. Needs Talos 1.14. Default:
    true for a new cluster with that version, unless `talos.image` is set. A change may drain the
    nodes.
    """
    signed_kubelet_certificates: bool = False
    """
    Gives kubelets serving certificates that are signed by the cluster's CA, and installs a
    controller that approves their certificate requests. Always enabled with `addons.metricsServer`.
    """
    patches: PatchSettings = PatchSettings()
    """Strategic merge patches for the Talos machine configs."""

    @property
    def image_id(self) -> int | None:
        """The ID in `talos.image`, or None if that setting is a label selector or is not set."""
        return int(self.image) if self.image and self.image.isdigit() else None


@dataclass(frozen=True, kw_only=True)
class RolloutSettings(SettingsGroup):
    """Settings for rolling updates of existing nodes."""

    max_unavailable: Annotated[int, Between(1, MAX_UNAVAILABLE)] = 1
    """
    Number of workers per pool that are updated at the same time, 1 to 10. Control planes are always
    updated one at a time.
    """
    skip_nodes: tuple[kinds.NodeName, ...] = ()
    """
    Names of broken nodes to skip in config changes, upgrades and server type changes. Every preview
    lists them.
    """
    canary: tuple[kinds.NodeName, ...] = ()
    """
    Nodes and pools (`cp` for the control planes) that get a new `talosVersion` first. The other
    nodes keep their Talos version, and Kubernetes is not upgraded, until you remove this setting.
    """
    pause: bool = False
    """Pauses Talos and Kubernetes upgrades on all nodes, including those in `rollout.canary`."""
    drain_timeout: kinds.Seconds = 600
    """Timeout in seconds for draining one node."""
    node_timeout: kinds.Seconds = 900
    """Timeout in seconds for a new or updated node to become healthy."""
    wait_for: tuple[WaitCondition, ...] = ()
    """
    Conditions on Kubernetes objects that must be met before each node is drained. Use them for
    storage systems and databases that are still recovering when a restarted node is Ready again
    (docs/upgrades.md).
    """
    untested_versions: bool = False
    """
    Allows versions that are one minor version newer than those tested with this release of Oxide.
    Talos' own compatibility limits still apply. Every preview shows a warning.
    """
    workers_generation: kinds.Generation = 1
    """
    Counter for replacing all servers of the default pool, 1 to 999. Increase it to create new
    servers and then drain and delete the old ones. A change replaces the nodes.
    """


def flag_name(key: str) -> str:
    """Return the name of a flag without leading dashes. The autoscaler reads `_` as `-`."""
    return key.replace("_", "-").lstrip("-")


@dataclass(frozen=True, kw_only=True)
class AutoscalerSettings(SettingsGroup):
    """The cluster autoscaler, which all autoscaled pools share."""

    extra_args: Mapping[str, kinds.FlagValues] = field(default_factory=dict)
    """
    Additional flags of the cluster autoscaler, such as `{scale-down-unneeded-time: 30m}`. A list
    repeats its flag. Flags that Oxide sets or depends on are rejected (docs/scaling.md). A change
    restarts the autoscaler.
    """


@dataclass(frozen=True, kw_only=True)
class BackupSettings(SettingsGroup):
    """Backup and restore of etcd."""

    directory: Annotated[kinds.Path, MAY_BE_EMPTY] = "etcd-snapshots"
    """
    Directory for the etcd snapshot that is taken before each upgrade, relative to the project or to
    your home directory (`~/...`). An empty string disables local snapshots. The files contain the
    cluster's Secrets: do not commit them.
    """
    bucket: SnapshotBucket | None = None
    """S3-compatible bucket to which an etcd snapshot is also uploaded before each upgrade."""
    schedule: kinds.Schedule | None = None
    """
    Cron schedule, in UTC, for etcd snapshots to `backup.bucket`. Requires the bucket's `accessKey`,
    `secretKey` and `agePublicKey`. Default: no scheduled snapshots.
    """
    restore_from: str | None = None
    """
    The etcd snapshot to restore into a new cluster, or into one whose control planes are all lost
    or wiped (docs/restore.md): a path relative to the project, or a URL such as
    `s3://my-backups/prod/latest`. Remove the setting after the restore.
    """
    age_key_file: kinds.Path | None = None
    """
    Path of the private age key that decrypts the snapshot in `backup.restoreFrom`. Remove the
    setting after the restore.
    """
    secrets_file: kinds.Path | None = None
    """
    Path, relative to the project, of a file with the Talos machine secrets that the new cluster
    will use. `oxide secrets` (docs/backups.md) and `oxide move-in` write such a file. Remove the
    setting once the cluster exists. For new clusters only.
    """
    moved_from: tuple[kinds.Host, ...] = ()
    """
    IP addresses or hostnames of the control planes of the cluster that you are migrating from, as
    printed by `oxide move-in` (docs/move-in.md). The etcd snapshot is not restored while one of
    them is running. Remove the setting after the migration.
    """


@dataclass(frozen=True, kw_only=True)
class CredentialSettings(SettingsGroup):
    """Rotation of the cluster's certificate authorities (CAs)."""

    generation: kinds.Generation = 1
    """
    Counter for rotating the Talos and Kubernetes CAs, 1 to 999. Increase it to start a rotation,
    which takes three runs of `pulumi up`, restarts the pods in `kube-system`, and cannot be
    cancelled (docs/rotation.md). The number cannot be lowered or removed afterwards. A change
    cannot be undone.
    """


@dataclass(frozen=True, kw_only=True)
class Settings(SettingsGroup):
    """
    All settings of a cluster.

    Settings that users need on the first day or in an emergency are at the top level. All others
    are grouped by subject.
    """

    cluster_name: Annotated[kinds.Name, PERMANENT] = ""
    """
    Name of the cluster, and prefix of its resources' names at Hetzner: lowercase letters, digits
    and inner hyphens. Must be unique in the Hetzner project. Default: the stack's name. Cannot be
    changed later.
    """
    location: kinds.Location = "nbg1"
    """
    Hetzner location of the control planes and load balancers, and default location of the pools:
    `nbg1`, `fsn1`, `hel1`, `ash`, `hil` or `sin`. A change that would move an existing node is
    rejected. For new nodes only.
    """
    control_planes: Annotated[int, Between(1, MAX_CONTROL_PLANES)] = 3
    """
    Number of control planes: 1, 3, 5, 7 or 9. Even numbers are rejected, because four etcd members
    tolerate no more failures than three.
    """
    control_plane_locations: tuple[kinds.Location, ...] = ()
    """
    Locations over which the control planes are spread round-robin, such as `[nbg1, fsn1, hel1]`.
    All must be in one network zone. Default: `location`. A change that would move an existing node
    is rejected. For new nodes only.
    """
    control_plane_server_type: kinds.ServerType = "cx33"
    """
    Hetzner server type of the control planes. `cax` types are Arm, all others x86. A change drains
    the nodes.
    """
    workers: kinds.Count = 2
    """
    Size of the default pool, which is named `worker`. The pool has this many workers, minus those
    in `workersWithout`.
    """
    workers_without: tuple[kinds.NodeNumber, ...] = ()
    """
    Workers to remove from the default pool, by the number at the end of their names. For example,
    `workers: 3` with `[2]` in this setting keeps workers 1 and 3.
    """
    worker_server_type: kinds.ServerType = "cx33"
    """
    Hetzner server type of the default pool, and default type of the other pools. A change drains
    the nodes.
    """
    fallback_server_types: tuple[kinds.FallbackType, ...] = ()
    """
    Server types to try, in order, if the type of a new server is sold out, such as `[cpx32]`. Each
    pool uses only the types with the same architecture as its own type and at least as much memory.
    A node keeps its fallback type as long as that type is in this list.
    """
    worker_pools: Annotated[tuple[WorkerPoolConfig, ...], SECRET] = ()
    """Additional worker pools."""
    autoscaler: AutoscalerSettings = AutoscalerSettings()
    """The cluster autoscaler, which all autoscaled pools share."""
    placement_groups: bool = True
    """
    Whether servers join a placement group, which spreads up to ten servers of a pool over different
    hosts. If false, Hetzner has more hosts to choose from, but one host failure can stop several
    nodes. For new nodes only.
    """
    hetzner_labels: Annotated[Mapping[str, kinds.AnyText], INPUT] = field(default_factory=dict)
    """
    Labels for the cluster's resources at Hetzner, such as `{cost-center: shop}`
    (docs/operations.md).
    """
    talos_version: kinds.TalosVersion = ""
    """
    Talos version, a release of 1.13 to 1.15. Default: new clusters get the version that this
    release of Oxide recommends, and existing clusters keep their version. A change drains the
    nodes.
    """
    kubernetes_version: kinds.KubernetesVersion = ""
    """
    Kubernetes version. Default: new clusters get the version that this release of Oxide recommends,
    and existing clusters keep their version.
    """
    pod_cidr: Annotated[IPv4Network, PERMANENT] = IPv4Network("10.0.16.0/20")
    """CIDR of the pods' IP addresses. Cannot be changed later."""
    service_cidr: Annotated[IPv4Network, PERMANENT] = IPv4Network("10.0.8.0/21")
    """CIDR of the cluster IPs of Kubernetes Services, /12 to /28. Cannot be changed later."""
    admin_cidrs: Annotated[tuple[kinds.AdminRange, ...] | None, INPUT] = None
    """
    IP addresses and CIDRs that are allowed to reach the Kubernetes API (port 6443 of the control
    planes) and the Talos API (port 50000 of all nodes). Include your own IPv4 address, or `current`
    for the public IPv4 address of the machine that runs `pulumi up`. Default: your public IP
    address at the time the cluster was created. Not used while `api.access` is `private`.
    """
    api_hostname: Annotated[kinds.HostName | None, INPUT] = None
    """
    DNS name of the Kubernetes API for external clients, such as `api.example.com`. It is added to
    the certificates, and used in the kubeconfig unless `api.access` is `private`.
    """
    addons: Annotated[Addons, SECRET] = Addons()
    """
    Cluster add-ons. Each is `true`, `false`, or a mapping of options, which also enables it.
    Add-ons are disabled by default; projects from `oxide new` enable `cloudController` and `csi`.
    """
    deletion_protection: bool = True
    """
    Blocks `pulumi destroy` while true. To destroy the cluster, set it to false and run `pulumi up`
    first.
    """
    delete_volumes: bool = False
    """
    Whether `pulumi destroy` also deletes the Hetzner volumes of PVCs. Run `pulumi up` after you
    change it and before the destroy.
    """
    cilium: Annotated[CiliumSettings, SECRET] = CiliumSettings()
    """Cilium, the cluster's network plugin (CNI)."""
    network: NetworkSettings = NetworkSettings()
    """The private network, and the public IP addresses of the nodes."""
    api: ApiSettings = ApiSettings()
    """Access to the Kubernetes and Talos APIs from outside the cluster."""
    firewall: FirewallSettings = FirewallSettings()
    """Firewall rules in addition to those for the Kubernetes and Talos APIs."""
    talos: Annotated[TalosSettings, SECRET] = TalosSettings()
    """The Talos image, system extensions and machine config patches of the nodes."""
    rollout: RolloutSettings = RolloutSettings()
    """Settings for rolling updates of existing nodes."""
    backup: Annotated[BackupSettings, SECRET] = BackupSettings()
    """Backup and restore of etcd."""
    credentials: CredentialSettings = CredentialSettings()
    """Rotation of the cluster's certificate authorities (CAs)."""

    @property
    def pools(self) -> tuple[WorkerPoolConfig, ...]:
        """
        All worker pools, with inherited server types and locations filled in.

        The default pool `worker` comes first, even if its count is 0.
        """
        server_type = self.given("worker_server_type")
        location = self.given("location")
        default = WorkerPoolConfig(
            name=DEFAULT_WORKER_POOL,
            count=self.given("workers"),
            without=self.given("workers_without"),
            server_type=server_type,
            location=location,
            generation=self.rollout.given("workers_generation"),
        )
        others = (
            pool.with_values(
                server_type=pool.given("server_type") or server_type,
                location=pool.given("location") or location,
            )
            for pool in self.worker_pools
        )
        shared = self.given("fallback_server_types")
        return tuple(
            pool.with_values(fallback_server_types=shared)
            # The autoscaler would apply `max` to each type separately.
            if pool.given("fallback_server_types") is None and not pool.given("autoscale")
            else pool
            for pool in (default, *others)
        )

    @property
    def control_plane_fallback_types(self) -> tuple[str, ...]:
        """The fallback server types that have the same CPU architecture as the control planes."""
        return alternatives(self.control_plane_server_type, self.fallback_server_types)

    @property
    def has_private_access(self) -> bool:
        """Whether `api.access` closes the APIs at public IP addresses that the nodes have."""
        return self.api.access == "private" and self.network.public_control_planes

    @property
    def fixed_admin_cidrs(self) -> tuple[str, ...]:
        """`admin_cidrs` without the entry `current`."""
        return tuple(cidr for cidr in self.admin_cidrs or () if cidr != CURRENT)

    @property
    def allows_current(self) -> bool:
        """Whether `adminCidrs` has the entry `current`, which allows this machine's public IP."""
        return CURRENT in (self.admin_cidrs or ())

    @property
    def signs_kubelet_certificates(self) -> bool:
        return self.talos.signed_kubelet_certificates or self.addons.metrics_server is not None

    @property
    def worker_count(self) -> int:
        """
        The number of workers in fixed-size pools. If it is 0, control planes run ordinary pods.
        """
        return sum(pool.size for pool in self.pools)

    @property
    def least_workers(self) -> int:
        """The number of workers that must exist, with every autoscaled pool at its `min`."""
        return sum(pool.least for pool in self.pools)

    @property
    def most_workers(self) -> int:
        """The maximum number of workers, with every autoscaled pool at its `max`."""
        return sum(pool.most for pool in self.pools)

    @property
    def autoscaled_pools(self) -> tuple[WorkerPoolConfig, ...]:
        return tuple(pool for pool in self.pools if pool.autoscale)

    @property
    def untainted_workers(self) -> int:
        """The number of workers in fixed-size pools that accept pods without tolerations."""
        return sum(pool.size for pool in self.pools if pool.takes_any_pod)

    @property
    def private_nodes(self) -> bool:
        bare_workers = self.most_workers > 0 and not self.network.public_workers
        return bare_workers or not self.network.public_control_planes

    @property
    def control_plane_architecture(self) -> Architecture:
        return server_type_architecture(self.control_plane_server_type)

    @property
    def architectures(self) -> tuple[Architecture, ...]:
        """
        The CPU architectures that need a Talos image.

        A pool in `workerPools` counts even if it has no nodes. Users can thus add an empty pool to
        get an image for a `WorkerPool` in another Pulumi program.
        """
        architectures = {self.control_plane_architecture}
        for pool in self.pools:
            if pool.size or pool.name != DEFAULT_WORKER_POOL:
                architectures.add(pool.architecture)
        return tuple(sorted(architectures))

    def patches_of(self, pool: WorkerPoolConfig | None = None) -> tuple[str, ...]:
        """
        Return the user's patches for a pool, or for the control planes if `pool` is None.

        The result does not include `talos.patches.all`, which is applied first.
        """
        own = self.talos.patches
        return own.control_planes if pool is None else (*own.workers, *pool.config_patches)

    @property
    def node_limit(self) -> int:
        """The number of nodes for which the network and its CIDRs have room."""
        plan = self.address_plan
        addresses = self.control_planes + plan.worker_capacity
        return min(MAX_SERVERS_PER_NETWORK, plan.pod_node_capacity, addresses)

    @property
    def address_plan(self) -> AddressPlan:
        return AddressPlan(
            network=self.network.cidr,
            control_subnet=self.network.control_plane_subnet,
            worker_subnet=self.network.worker_subnet,
            pods=self.pod_cidr,
            services=self.service_cidr,
            node_cidr_mask_size=self.network.node_cidr_mask_size,
            native_routing=self.cilium.routing_mode == "native",
        )


SETTINGS_BY_KEY: Final = {setting.key: setting for setting in settings_of(Settings)}
