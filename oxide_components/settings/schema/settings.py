"""Every setting of a stack, declared once: its name, type, bounds, default and meaning.

The reader follows the annotations. `python -m scripts.settings_reference` writes the settings of Pulumi.yaml and the tables of
docs/configuration.md from them, and a test tells when that is due. In a stack a name is written in camelCase.
"""

from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Annotated, Final, Literal

from oxide_components.facts.addressing import AddressPlan
from oxide_components.facts.firewall_rules import CURRENT, DEFAULT_WORKER_INGRESS_PORTS
from oxide_components.facts.hetzner_limits import (
    Architecture,
    alternatives,
    server_type_architecture,
)
from oxide_components.facts.naming import DEFAULT_WORKER_POOL

from . import kinds
from .charts import Addons as Addons
from .charts import CiliumSettings as CiliumSettings
from .declaration import MAY_BE_EMPTY, NEVER_SHOWN, SECRET, Between, settings_of
from .entries import ExtraRule as ExtraRule
from .entries import MetadataAccess as MetadataAccess
from .entries import Taint as Taint
from .entries import WorkerPoolConfig as WorkerPoolConfig
from .kinds import Patch as Patch
from .kinds import Role as Role
from .unread import Part
from .wait_conditions import WaitCondition

MAX_CONTROL_PLANES: Final = 9
"""etcd gets slower with every member; beyond seven to nine more of them only cost."""

MAX_UNAVAILABLE: Final = 10
"""Each worker under change keeps talosctl and connections busy where Pulumi runs; to change more at a time, raise the pool's generation."""


@dataclass(frozen=True, kw_only=True)
class SnapshotBucket(Part):
    """Object storage that takes snapshots of etcd."""

    endpoint: str = ""
    """Required. Address of the storage, `https://fsn1.your-objectstorage.com` for Hetzner's in Falkenstein."""
    bucket: str = ""
    """Required. Name of an existing bucket."""
    region: str = ""
    """Region of the bucket. Default: the first part of the name of a Hetzner endpoint, else `us-east-1`."""
    prefix: str = ""
    """Folder in the bucket. Default: `clusterName`."""
    access_key: str = ""
    """Access key. Default: both keys come from the usual environment, such as `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`."""
    secret_key: Annotated[str, NEVER_SHOWN] = ""
    """Secret key; needs `--secret`."""
    age_public_key: kinds.AgeKey | None = None
    """Public key of [age](https://age-encryption.org) that encrypts what is uploaded. Default: no encryption."""


@dataclass(frozen=True, kw_only=True)
class NetworkSettings(Part):
    """Addresses of the nodes, and how they reach each other and the world."""

    id: kinds.Id | None = None
    """Existing Hetzner network with the range `network.cidr`, for the two subnets. A destroy leaves it. Default: a new network. Fixed."""
    cidr: IPv4Network = IPv4Network("10.0.0.0/21")
    """Range of the Hetzner network, /8 to /24 of RFC 1918. Its first address is Hetzner's gateway. Fixed."""
    control_plane_subnet: IPv4Network = IPv4Network("10.0.0.0/24")
    """Subnet of the control planes, which have the fixed addresses .11, .12 and so on. Fixed."""
    worker_subnet: IPv4Network = IPv4Network("10.0.1.0/24")
    """Subnet of the workers, whose addresses Hetzner assigns. It has to come after the control planes' subnet, because Hetzner gives servers that you attach addresses of the last one. Fixed."""
    node_cidr_mask_size: Annotated[int, Between(1, 32)] = 25
    """Prefix length of each node's part of `podCidr`. 25 gives 126 addresses, enough for the 110 pods that a kubelet runs. Fixed."""
    public_nodes: Literal["all", "controlPlanes", "none"] = "all"
    """Nodes that have public addresses: `all`, `controlPlanes` or `none`. Fixed."""
    nat_gateway: IPv4Address | None = None
    """Private address of a NAT gateway for nodes without public addresses, outside `network.workerSubnet`, `podCidr` and `serviceCidr`."""
    ipv6: bool = True
    """Public IPv6 addresses for nodes; Kubernetes itself is IPv4. Cannot be switched on later if `network.rdns` is set. For new nodes only."""
    rdns: str | None = None
    """Reverse DNS name of the nodes' public addresses, with `{name}` for the server's name, such as `{name}.example.com`."""

    @property
    def public_control_planes(self) -> bool:
        return self.public_nodes != "none"

    @property
    def public_workers(self) -> bool:
        return self.public_nodes == "all"


@dataclass(frozen=True, kw_only=True)
class ApiSettings(Part):
    """How clients outside the cluster reach the Kubernetes API."""

    load_balancer: Literal["none", "private", "public"] = "none"
    """Load balancer before the Kubernetes API: `none`, `private` (in the cluster's network only) or `public`."""
    load_balancer_type: kinds.LoadBalancerType = "lb11"
    """Hetzner type of that load balancer."""
    allow_public: bool = False
    """Lets `adminCidrs` and `firewall.rules` open the APIs to everybody. They still ask for client certificates, but anybody can try to log in. A public load balancer needs it."""


@dataclass(frozen=True, kw_only=True)
class FirewallSettings(Part):
    """What is open beside the APIs."""

    worker_ports: tuple[kinds.PortNumber, ...] = DEFAULT_WORKER_INGRESS_PORTS
    """TCP ports of the workers that are open to everybody."""
    rules: tuple[ExtraRule, ...] = ()
    """More firewall rules."""
    metadata_access: tuple[MetadataAccess, ...] = ()
    """Pods that may read Hetzner's metadata service."""


@dataclass(frozen=True, kw_only=True)
class PatchSettings(Part):
    """Talos' strategic merge patches."""

    all: tuple[Patch, ...] = ()
    """Patches for all nodes. A change may drain the nodes."""
    control_planes: tuple[Patch, ...] = ()
    """Patches for control planes, applied after those for all nodes. A change may drain the nodes."""
    workers: tuple[Patch, ...] = ()
    """Patches for workers, applied after those for all nodes. A change may drain the nodes."""


@dataclass(frozen=True, kw_only=True)
class TalosSettings(Part):
    """Talos beyond its version."""

    image: kinds.ImageReference | None = None
    """Your own Talos snapshot: its Hetzner id, or a label selector such as `os=talos` for the newest of each architecture. Default: Oxide creates one. For new nodes only."""
    extensions: tuple[kinds.Extension, ...] = ()
    """Official system extensions of all nodes, such as `[siderolabs/iscsi-tools]`. A change drains the nodes."""
    schematic_id: kinds.Schematic = ""
    """Schematic of Talos' Image Factory for the nodes' images. Default: the one with `talos.extensions`. A change drains the nodes."""
    disk_encryption: bool = False
    """Encrypts the partitions STATE and EPHEMERAL, with a key from the server's UUID. An existing node follows with `oxide replace` (docs/talos.md). For new nodes only."""
    workload_isolation: bool = False
    """Runs the kubelet and all pods in their own PID and mount namespaces, apart from Talos' services. Needs Talos 1.14. A change drains the nodes."""
    filesystem_trim: bool = False
    """Discards the unused blocks of each node's filesystems once a week. Needs Talos 1.14. A change may drain the nodes."""
    signed_kubelet_certificates: bool = False
    """Gives kubelets serving certificates from the cluster's CA, and installs an approver for them. `addons.metricsServer` implies it."""
    patches: PatchSettings = PatchSettings()
    """Talos' strategic merge patches of machine configs."""

    @property
    def image_id(self) -> int | None:
        """Id of the user's snapshot; None where a selector or Oxide finds it."""
        return int(self.image) if self.image and self.image.isdigit() else None


@dataclass(frozen=True, kw_only=True)
class RolloutSettings(Part):
    """How changes reach existing nodes."""

    max_unavailable: Annotated[int, Between(1, MAX_UNAVAILABLE)] = 1
    """Workers of a pool that change at the same time, 1 to 10. Control planes always change one at a time."""
    skip_nodes: tuple[kinds.NodeName, ...] = ()
    """Names of broken nodes that config changes, upgrades and server type changes leave alone. Every preview prints them."""
    canary: tuple[kinds.NodeName, ...] = ()
    """Nodes and pools (`cp` for the control planes) that alone get a new `talosVersion`. All others and Kubernetes wait until you remove the setting."""
    pause: bool = False
    """While true, no node gets a new Talos or Kubernetes version, those of `rollout.canary` included."""
    drain_timeout: kinds.Seconds = 600
    """Seconds that the drain of one node may take."""
    node_timeout: kinds.Seconds = 900
    """Seconds that a new or changed node may take to be healthy."""
    wait_for: tuple[WaitCondition, ...] = ()
    """Conditions that must hold before each drain, for storage and databases that recover later than their node (docs/operations.md)."""
    untested_versions: bool = False
    """Lets versions be one minor newer than this release of Oxide was tested with; Talos' own limits stay. Every preview warns."""
    workers_generation: kinds.Generation = 1
    """Generation of the default pool's servers, 1 to 999, as `workerPools[].generation`. A change replaces the nodes."""


@dataclass(frozen=True, kw_only=True)
class BackupSettings(Part):
    """Snapshots of etcd."""

    directory: Annotated[kinds.Path, MAY_BE_EMPTY] = "etcd-snapshots"
    """Directory, relative to the project or to your home (`~/...`), for the snapshot of etcd before each upgrade. Empty for none. The files hold the cluster's Secrets: do not commit them."""
    bucket: SnapshotBucket | None = None
    """Object storage (S3) that also gets this snapshot, before the upgrade begins."""
    schedule: kinds.Schedule | None = None
    """Cron schedule, in UTC, for snapshots to `backup.bucket`. Needs `accessKey`, `secretKey` and `agePublicKey` of the bucket. Default: never."""
    restore_from: str | None = None
    """Snapshot for a new cluster, or for one that has lost all control planes (docs/backups.md): a path, relative to the project, or an address such as `s3://my-backups/prod/latest`. Remove it after use."""
    age_key_file: kinds.Path | None = None
    """Path of the private key of age for an encrypted snapshot. Remove it after use."""
    secrets_file: kinds.Path | None = None
    """Path, relative to the project, of the machine secrets from `oxide secrets` (docs/backups.md) or `oxide move-in`. Remove it after use. For new clusters only."""
    moved_from: tuple[kinds.Host, ...] = ()
    """Addresses of the old control planes, as `oxide move-in` prints them (docs/move-in.md). While one of them runs, nothing is restored. Remove it after use."""


@dataclass(frozen=True, kw_only=True)
class Settings(Part):
    """Everything that a stack says about its cluster.

    Flat is what is set on the first day or changed at night; everything else stands in an object named after its subject.
    """

    cluster_name: kinds.Name = ""
    """Name of the cluster and prefix of all its names at Hetzner: lower-case letters, digits, inner hyphens. Unique in the Hetzner project. Default: the stack's name. Fixed."""
    location: kinds.Location = "nbg1"
    """Hetzner location of control planes, load balancers and pools that name no other: `nbg1`, `fsn1`, `hel1`, `ash`, `hil` or `sin`. For new nodes only."""
    control_planes: Annotated[int, Between(1, MAX_CONTROL_PLANES)] = 3
    """Number of control planes: 1, 3, 5, 7 or 9. Even numbers are refused: four survive as many failures as three."""
    control_plane_locations: tuple[kinds.Location, ...] = ()
    """Locations that the control planes take in turn, all in one network zone, such as `[nbg1, fsn1, hel1]`. Default: `location` for all. For new nodes only."""
    control_plane_server_type: kinds.ServerType = "cx33"
    """Hetzner server type of the control planes. `cax` types are Arm, all others x86. A change drains the nodes."""
    workers: kinds.Count = 2
    """Nodes of the default pool, which is named `worker`."""
    workers_without: tuple[kinds.NodeNumber, ...] = ()
    """Numbers of the nodes to remove from the default pool: `workers: 3` with `[2]` keeps workers 1 and 3."""
    worker_server_type: kinds.ServerType = "cx33"
    """Server type of the default pool, and of pools that name no other. A change drains the nodes."""
    fallback_server_types: tuple[kinds.FallbackType, ...] = ()
    """Server types that a new server takes, in this order, if its own is sold out, such as `[cpx32]`. Each pool uses those with its architecture and at least its memory. A node on a listed type keeps it."""
    worker_pools: Annotated[tuple[WorkerPoolConfig, ...], SECRET] = ()
    """More pools."""
    placement_groups: bool = True
    """Whether servers join a placement group, which puts up to ten of a pool on different hosts. Without, Hetzner has more hosts to choose from, and one host's failure can stop several nodes. For new nodes only."""
    talos_version: kinds.TalosVersion = ""
    """Talos version, 1.13 or 1.14. Default: the cluster's. A change drains the nodes."""
    kubernetes_version: kinds.KubernetesVersion = ""
    """Kubernetes version. Default: the cluster's."""
    pod_cidr: IPv4Network = IPv4Network("10.0.16.0/20")
    """Range of all pods. Fixed."""
    service_cidr: IPv4Network = IPv4Network("10.0.8.0/21")
    """Range of Kubernetes services, /12 to /28. Fixed."""
    admin_cidrs: tuple[kinds.AdminRange, ...] | None = None
    """Addresses and ranges that reach the Kubernetes API (port 6443 of the control planes) and the Talos API (port 50000 of all nodes). Needs an IPv4 one for yourself, or `current`: the public IPv4 address of whoever runs `pulumi up`. Default: your own public address when the cluster was created."""
    api_hostname: kinds.HostName | None = None
    """DNS name of the Kubernetes API for people, such as `api.example.com`; it goes into the certificates and the kubeconfig."""
    addons: Annotated[Addons, SECRET] = Addons()
    """Add-ons of the cluster. Each is `true`, `false`, or a mapping, which switches it on. Without a setting it is off; projects from `bin/new` switch `cloudController` and `csi` on."""
    deletion_protection: bool = True
    """While true, a destroy is refused. Set it to false and run `pulumi up` before `pulumi destroy`."""
    delete_volumes: bool = False
    """A destroy also deletes the volumes of claims. Run `pulumi up` before it."""
    cilium: Annotated[CiliumSettings, SECRET] = CiliumSettings()
    """Cilium, the cluster's network."""
    network: NetworkSettings = NetworkSettings()
    """Addresses of the nodes."""
    api: ApiSettings = ApiSettings()
    """How clients outside reach the Kubernetes API."""
    firewall: FirewallSettings = FirewallSettings()
    """What is open beside the APIs."""
    talos: Annotated[TalosSettings, SECRET] = TalosSettings()
    """Image and machine configs of the nodes."""
    rollout: RolloutSettings = RolloutSettings()
    """How changes reach existing nodes."""
    backup: Annotated[BackupSettings, SECRET] = BackupSettings()
    """Snapshots of etcd."""

    @property
    def pools(self) -> tuple[WorkerPoolConfig, ...]:
        """The default pool `worker` first, even with count 0, then `worker_pools`, each with its server types and location."""
        server_type, location = self.given("worker_server_type"), self.given("location")
        default = WorkerPoolConfig(
            name=DEFAULT_WORKER_POOL,
            count=self.given("workers"),
            without=self.given("workers_without"),
            server_type=server_type,
            location=location,
            generation=self.rollout.given("workers_generation"),
        )
        others = (
            pool.but(
                server_type=pool.given("server_type") or server_type,
                location=pool.given("location") or location,
            )
            for pool in self.worker_pools
        )
        shared = self.given("fallback_server_types")
        return tuple(
            pool.but(fallback_server_types=shared)
            if pool.given("fallback_server_types") is None
            else pool
            for pool in (default, *others)
        )

    @property
    def control_plane_fallback_types(self) -> tuple[str, ...]:
        """The listed fall-back types that a control plane can have."""
        return alternatives(self.control_plane_server_type, self.fallback_server_types)

    @property
    def fixed_admin_cidrs(self) -> tuple[str, ...]:
        """`admin_cidrs` without the entry `current`."""
        return tuple(cidr for cidr in self.admin_cidrs or () if cidr != CURRENT)

    @property
    def allows_current(self) -> bool:
        """Whether each update allows the address of the machine that runs it."""
        return CURRENT in (self.admin_cidrs or ())

    @property
    def signs_kubelet_certificates(self) -> bool:
        return self.talos.signed_kubelet_certificates or self.addons.metrics_server is not None

    @property
    def worker_count(self) -> int:
        """Number of fixed workers over all pools; 0 makes the control planes take pods."""
        return sum(pool.size for pool in self.pools)

    @property
    def most_workers(self) -> int:
        """Number of workers that there may be, autoscaled ones included."""
        return sum(pool.most for pool in self.pools)

    @property
    def autoscaled_pools(self) -> tuple[WorkerPoolConfig, ...]:
        return tuple(pool for pool in self.pools if pool.autoscale)

    @property
    def untainted_workers(self) -> int:
        """Workers that take any pod, which is what cluster services with few tolerations can count on."""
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
        """Architectures that need a Talos image. An empty pool counts if the stack names it: pools of other programs may be alike."""
        found = {self.control_plane_architecture}
        for pool in self.pools:
            if pool.size or pool.name != DEFAULT_WORKER_POOL:
                found.add(pool.architecture)
        return tuple(sorted(found))

    def patches_of(self, pool: WorkerPoolConfig | None = None) -> tuple[str, ...]:
        """The user's patches for the nodes of a pool, or without one for control planes, which come after those for all nodes."""
        own = self.talos.patches
        return own.control_planes if pool is None else (*own.workers, *pool.config_patches)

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
