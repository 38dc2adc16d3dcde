"""Types of the arguments of `Cluster`, which reads more forms than these. Written by `python -m scripts.settings_reference`."""

from collections.abc import Mapping, Sequence
from typing import Any, Literal, Required, TypedDict


class AutoscaleDict(TypedDict, total=False):
    """How many nodes an autoscaled pool may have."""

    min: int | None
    """Nodes that are always there. Default: `0`."""
    max: Required[int]
    """Required. Nodes that the pool grows to, while pods wait for a place."""


class TaintDict(TypedDict, total=False):
    """Keeps pods without a matching toleration off a pool's nodes."""

    key: Required[str]
    """Required. Name of the taint."""
    value: str | None
    """May be left out."""
    effect: Required[str]
    """Required. `NoSchedule`, `PreferNoSchedule` or `NoExecute`."""


class WorkerPoolDict(TypedDict, total=False):
    """Workers that are alike."""

    name: Required[str]
    """Required and unique: lower-case letters, digits, inner hyphens; not `cp` and not `worker`. A change replaces the nodes."""
    count: int | None
    """Number of nodes; 0 keeps the pool without any. Required, unless the pool has `autoscale`."""
    without: Sequence[int] | None
    """Numbers of the nodes to remove: `count: 3` with `[2]` keeps nodes 1 and 3."""
    autoscale: AutoscaleDict | None
    """Lets the cluster autoscaler make and delete the pool's nodes; needs `addons.cloud_controller`. Fixed."""
    server_type: str | None
    """Hetzner server type. Default: `worker_server_type`. A change drains the nodes."""
    fallback_server_types: Sequence[str] | None
    """Server types that a new server takes, in this order, if `server_type` is sold out; `[]` for none. Default: `fallback_server_types`."""
    location: str | None
    """Hetzner location, in the cluster's network zone. Default: `location`. For new nodes only."""
    generation: int | None
    """Generation of the pool's servers, 1 to 999. A change replaces the nodes. Default: `1`."""
    labels: Mapping[str, str] | None
    """Kubernetes labels of the nodes. Kubelets may not set labels of `kubernetes.io` and `k8s.io`, except those under `node.kubernetes.io` and `kubelet.kubernetes.io` and the well-known topology labels."""
    taints: Sequence[TaintDict] | None
    """Kubernetes taints of the nodes: `key`, `value` (may be left out) and `effect` (`NoSchedule`, `PreferNoSchedule` or `NoExecute`), or as text: `key=value:NoSchedule`."""
    annotations: Mapping[str, str] | None
    """Kubernetes annotations of the nodes."""
    config_patches: Sequence[str | Mapping[str, Any]] | None
    """Machine config patches, applied after `talos.patches.workers`. A change may drain the nodes."""


class ChartDict(TypedDict, total=False):
    """A Helm chart, and what the user adds to its values."""

    version: str | None
    """Version of the chart."""
    values: Mapping[str, Any] | None
    """Helm values, merged over Oxide's mapping by mapping; lists are replaced whole."""
    chart: str | None
    """Name of the chart in the repository, a path such as `./charts/cilium`, or an `oci://` reference."""
    repository: str | None
    """Helm repository. Default: the official one; none where the chart is a path or a reference."""


class CloudControllerDict(ChartDict, total=False):
    """Hetzner's cloud controller manager."""


class CsiDict(ChartDict, total=False):
    """The storage driver."""

    encrypted_storage_class: bool | None
    """Adds the storage class `hcloud-volumes-encrypted`, whose volumes nodes encrypt (LUKS). A destroy deletes the passphrase. Default: `false`."""
    default_storage_class: str | None
    """Class of claims that name none: `hcloud-volumes`, `hcloud-volumes-encrypted` or `none`. Default: `hcloud-volumes`."""


class MetricsServerDict(ChartDict, total=False):
    """metrics-server."""


class AddonsDict(TypedDict, total=False):
    """What the cluster has besides Cilium. None means off."""

    cloud_controller: bool | CloudControllerDict | None
    """Hetzner's cloud controller manager: provider ids and public addresses of nodes, load balancers of Services, pod routes for native routing."""
    csi: bool | CsiDict | None
    """Hetzner's CSI driver: volumes for claims."""
    metrics_server: bool | MetricsServerDict | None
    """metrics-server, for `kubectl top` and the autoscaling of pods, with an approver for the kubelets' certificates."""


class CiliumDict(ChartDict, total=False):
    """The cluster's network: Cilium's chart, and what it does beyond connecting pods."""

    version: str | None
    """Version of the chart. Default: the cluster's. A change restarts Cilium."""
    values: Mapping[str, Any] | None
    """Helm values, merged over Oxide's mapping by mapping; lists are replaced whole. A change restarts Cilium."""
    routing_mode: Literal["tunnel", "native"] | None
    """How packets get from node to node: `tunnel` (inside VXLAN) or `native` (by the routes of the Hetzner network). Fixed. Default: `tunnel`."""
    encryption: Literal["none", "wireguard", "ipsec"] | None
    """Encryption of packets between pods of two nodes: `none`, `wireguard` or `ipsec`. A change restarts Cilium. Default: `none`."""
    hubble: Literal["off", "metrics", "relay", "ui"] | None
    """Observation of traffic: `off`, `metrics` (on each node), `relay` (over all nodes too) or `ui` (in a web interface too). A change restarts Cilium. Default: `metrics`."""
    gateway_api: bool | None
    """Whether Cilium serves Gateways; needs their CustomResourceDefinitions. A change restarts Cilium. Default: `false`."""
    egress_gateway: bool | None
    """Enables CiliumEgressGatewayPolicy, with which chosen pods reach the internet from the address of one node. A change restarts Cilium. Default: `false`."""
    bandwidth_manager: bool | None
    """Whether pods' bandwidth annotations are obeyed. A change restarts Cilium. Default: `false`."""
    node_ipam: bool | None
    """Gives services with `loadBalancerClass: io.cilium/node` the public addresses of nodes. Needs `addons.cloud_controller`. A change restarts Cilium. Default: `false`."""
    timeout: int | None
    """Seconds that Helm may wait for Cilium's pods. Default: `900`."""
    ipsec_key_id: int | None
    """Number of the IPsec key, 1 to 15. A new number creates a new key. Default: `1`."""
    gateway_api_manifest: str | None
    """File with the Gateway API's definitions, or its address followed by `#sha256=` and its checksum, where the official ones cannot be reached."""


class NetworkDict(TypedDict, total=False):
    """Addresses of the nodes, and how they reach each other and the world."""

    id: int | None
    """Existing Hetzner network with the range `network.cidr`, for the two subnets. A destroy leaves it. Default: a new network. Fixed."""
    cidr: str | None
    """Range of the Hetzner network, /8 to /24 of RFC 1918. Its first address is Hetzner's gateway. Fixed. Default: `10.0.0.0/21`."""
    control_plane_subnet: str | None
    """Subnet of the control planes, which have the fixed addresses .11, .12 and so on. Fixed. Default: `10.0.0.0/24`."""
    worker_subnet: str | None
    """Subnet of the workers, whose addresses Hetzner assigns. It has to come after the control planes' subnet, because Hetzner gives servers that you attach addresses of the last one. Fixed. Default: `10.0.1.0/24`."""
    node_cidr_mask_size: int | None
    """Prefix length of each node's part of `pod_cidr`. 25 gives 126 addresses, enough for the 110 pods that a kubelet runs. Fixed. Default: `25`."""
    public_nodes: Literal["all", "controlPlanes", "none"] | None
    """Nodes that have public addresses: `all`, `controlPlanes` or `none`. Fixed. Default: `all`."""
    nat_gateway: str | None
    """Private address of a NAT gateway for nodes without public addresses, outside `network.worker_subnet`, `pod_cidr` and `service_cidr`."""
    ipv6: bool | None
    """Public IPv6 addresses for nodes; Kubernetes itself is IPv4. Cannot be switched on later if `network.rdns` is set. For new nodes only. Default: `true`."""
    rdns: str | None
    """Reverse DNS name of the nodes' public addresses, with `{name}` for the server's name, such as `{name}.example.com`."""


class ApiDict(TypedDict, total=False):
    """How clients outside the cluster reach the Kubernetes API."""

    load_balancer: Literal["none", "private", "public"] | None
    """Load balancer before the Kubernetes API: `none`, `private` (in the cluster's network only) or `public`. Default: `none`."""
    load_balancer_type: str | None
    """Hetzner type of that load balancer. Default: `lb11`."""
    allow_public: bool | None
    """Lets `admin_cidrs` and `firewall.rules` open the APIs to everybody. They still ask for client certificates, but anybody can try to log in. A public load balancer needs it. Default: `false`."""


class ExtraRuleDict(TypedDict, total=False):
    """A firewall rule of the user."""

    protocol: Required[Literal["tcp", "udp", "icmp", "esp", "gre"]]
    """Required. `tcp`, `udp`, `icmp`, `esp` or `gre`."""
    port: str | int | None
    """Required for `tcp` and `udp`: a port, a range such as `"8000-8100"`, or `any`."""
    source_cidrs: Sequence[str] | None
    """Required for direction `in`. Ranges, IPv4 or IPv6, that are let in."""
    destination_cidrs: Sequence[str] | None
    """Required for direction `out`. Ranges that may be reached."""
    direction: Literal["in", "out"] | None
    """`in` or `out`. The first outbound rule of a firewall drops all other outbound traffic. Default: `in`."""
    role: Literal["controlPlane", "worker", "all"] | None
    """Nodes that it is for: `controlPlane`, `worker` or `all`. Default: `all`."""
    description: str | None
    """Shown beside the rule, up to 255 characters."""


class MetadataAccessDict(TypedDict, total=False):
    """Pods that may read the cloud's metadata service, from which all others are kept away."""

    namespace: Required[str]
    """Required. Namespace of the pods."""
    labels: Mapping[str, str] | None
    """Labels that the pods carry. Default: every pod of the namespace."""


class FirewallDict(TypedDict, total=False):
    """What is open beside the APIs."""

    worker_ports: Sequence[int] | None
    """TCP ports of the workers that are open to everybody. Default: `[80, 443]`."""
    rules: Sequence[ExtraRuleDict] | None
    """More firewall rules."""
    metadata_access: Sequence[MetadataAccessDict] | None
    """Pods that may read Hetzner's metadata service."""


class PatchDict(TypedDict, total=False):
    """Talos' strategic merge patches."""

    all: Sequence[str | Mapping[str, Any]] | None
    """Patches for all nodes. A change may drain the nodes."""
    control_planes: Sequence[str | Mapping[str, Any]] | None
    """Patches for control planes, applied after those for all nodes. A change may drain the nodes."""
    workers: Sequence[str | Mapping[str, Any]] | None
    """Patches for workers, applied after those for all nodes. A change may drain the nodes."""


class TalosDict(TypedDict, total=False):
    """Talos beyond its version."""

    image: str | int | None
    """Your own Talos snapshot: its Hetzner id, or a label selector such as `os=talos` for the newest of each architecture. Default: Oxide creates one. For new nodes only."""
    extensions: Sequence[str] | None
    """Official system extensions of all nodes, such as `[siderolabs/iscsi-tools]`. A change drains the nodes."""
    schematic_id: str | None
    """Schematic of Talos' Image Factory for the nodes' images. Default: the one with `talos.extensions`. A change drains the nodes."""
    disk_encryption: bool | None
    """Encrypts the partitions STATE and EPHEMERAL, with a key from the server's UUID. An existing node follows with `oxide replace`. For new nodes only. Default: `false`."""
    workload_isolation: bool | None
    """Runs the kubelet and all pods in their own PID and mount namespaces, apart from Talos' services. Needs Talos 1.14. A change drains the nodes. Default: `false`."""
    filesystem_trim: bool | None
    """Discards the unused blocks of each node's filesystems once a week. Needs Talos 1.14. A change may drain the nodes. Default: `false`."""
    signed_kubelet_certificates: bool | None
    """Gives kubelets serving certificates from the cluster's CA, and installs an approver for them. `addons.metrics_server` implies it. Default: `false`."""
    patches: PatchDict | None
    """Talos' strategic merge patches of machine configs."""


class WaitConditionDict(TypedDict, total=False):
    """A state that Kubernetes objects have to be in before a node is drained."""

    resource: Required[str]
    """Required. Resource type as kubectl accepts it, such as `volumes.longhorn.io`."""
    namespace: str | None
    """Namespace of the objects. Default: all namespaces."""
    name: str | None
    """Name of one object. Default: all objects."""
    selector: str | None
    """Label selector, such as `app=db`. Default: all objects."""
    json_path: Required[str]
    """Required. The field to compare, such as `.status.phase`."""
    value: Required[str]
    """Required. The value that the field must have in every object."""
    other_values: Sequence[str] | None
    """More values that satisfy the condition."""
    stable_for: int | None
    """Seconds for which the condition must hold without a break, because a status can lag behind a reboot. Default: `30`."""
    timeout: int | None
    """Seconds to wait before each node, in addition to `stable_for`. Default: `3600`."""


class RolloutDict(TypedDict, total=False):
    """How changes reach existing nodes."""

    max_unavailable: int | None
    """Workers of a pool that change at the same time, 1 to 10. Control planes always change one at a time. Default: `1`."""
    skip_nodes: Sequence[str] | None
    """Names of broken nodes that config changes, upgrades and server type changes leave alone. Every preview prints them."""
    canary: Sequence[str] | None
    """Nodes and pools (`cp` for the control planes) that alone get a new `talos_version`. All others and Kubernetes wait until you remove the setting."""
    pause: bool | None
    """While true, no node gets a new Talos or Kubernetes version, those of `rollout.canary` included. Default: `false`."""
    drain_timeout: int | None
    """Seconds that the drain of one node may take. Default: `600`."""
    node_timeout: int | None
    """Seconds that a new or changed node may take to be healthy. Default: `900`."""
    wait_for: Sequence[WaitConditionDict] | None
    """Conditions that must hold before each drain, for storage and databases that recover later than their node."""
    untested_versions: bool | None
    """Lets versions be one minor newer than this release of Oxide was tested with; Talos' own limits stay. Every preview warns. Default: `false`."""
    workers_generation: int | None
    """Generation of the default pool's servers, 1 to 999, as `worker_pools[].generation`. A change replaces the nodes. Default: `1`."""


class SnapshotBucketDict(TypedDict, total=False):
    """Object storage that takes snapshots of etcd."""

    endpoint: Required[str]
    """Required. Address of the storage, `https://fsn1.your-objectstorage.com` for Hetzner's in Falkenstein."""
    bucket: Required[str]
    """Required. Name of an existing bucket."""
    region: str | None
    """Region of the bucket. Default: the first part of the name of a Hetzner endpoint, else `us-east-1`."""
    prefix: str | None
    """Folder in the bucket. Default: `cluster_name`."""
    access_key: str | None
    """Access key. Default: both keys come from the usual environment, such as `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`."""
    secret_key: str | None
    """Secret key; needs `--secret`."""
    age_public_key: str | None
    """Public key of [age](https://age-encryption.org) that encrypts what is uploaded. Default: no encryption."""


class BackupDict(TypedDict, total=False):
    """Snapshots of etcd."""

    directory: str | None
    """Directory, relative to the project or to your home (`~/...`), for the snapshot of etcd before each upgrade. Empty for none. The files hold the cluster's Secrets: do not commit them. Default: `etcd-snapshots`."""
    bucket: SnapshotBucketDict | None
    """Object storage (S3) that also gets this snapshot, before the upgrade begins."""
    schedule: str | None
    """Cron schedule, in UTC, for snapshots to `backup.bucket`. Needs `access_key`, `secret_key` and `age_public_key` of the bucket. Default: never."""
    restore_from: str | None
    """Snapshot for a new cluster, or for one that has lost all control planes: a path, relative to the project, or an address such as `s3://my-backups/prod/latest`. Remove it after use."""
    age_key_file: str | None
    """Path of the private key of age for an encrypted snapshot. Remove it after use."""
    secrets_file: str | None
    """Path, relative to the project, of the machine secrets from `oxide secrets` or `oxide move-in`. Remove it after use. For new clusters only."""
    moved_from: Sequence[str] | None
    """Addresses of the old control planes, as `oxide move-in` prints them. While one of them runs, nothing is restored. Remove it after use."""


class ClusterDict(TypedDict, total=False):
    """Everything that a stack says about its cluster."""

    cluster_name: str | None
    """Name of the cluster and prefix of all its names at Hetzner: lower-case letters, digits, inner hyphens. Unique in the Hetzner project. Default: the stack's name. Fixed."""
    location: str | None
    """Hetzner location of control planes, load balancers and pools that name no other: `nbg1`, `fsn1`, `hel1`, `ash`, `hil` or `sin`. For new nodes only. Default: `nbg1`."""
    control_planes: int | None
    """Number of control planes: 1, 3, 5, 7 or 9. Even numbers are refused: four survive as many failures as three. Default: `3`."""
    control_plane_locations: Sequence[str] | None
    """Locations that the control planes take in turn, all in one network zone, such as `[nbg1, fsn1, hel1]`. Default: `location` for all. For new nodes only."""
    control_plane_server_type: str | None
    """Hetzner server type of the control planes. `cax` types are Arm, all others x86. A change drains the nodes. Default: `cx33`."""
    workers: int | None
    """Nodes of the default pool, which is named `worker`. Default: `2`."""
    workers_without: Sequence[int] | None
    """Numbers of the nodes to remove from the default pool: `workers: 3` with `[2]` keeps workers 1 and 3."""
    worker_server_type: str | None
    """Server type of the default pool, and of pools that name no other. A change drains the nodes. Default: `cx33`."""
    fallback_server_types: Sequence[str] | None
    """Server types that a new server takes, in this order, if its own is sold out, such as `[cpx32]`. Each pool uses those with its architecture and at least its memory. A node on a listed type keeps it."""
    worker_pools: Sequence[WorkerPoolDict] | None
    """More pools."""
    placement_groups: bool | None
    """Whether servers join a placement group, which puts up to ten of a pool on different hosts. Without, Hetzner has more hosts to choose from, and one host's failure can stop several nodes. For new nodes only. Default: `true`."""
    talos_version: str | None
    """Talos version, 1.13 or 1.14. Default: the cluster's. A change drains the nodes."""
    kubernetes_version: str | None
    """Kubernetes version. Default: the cluster's."""
    pod_cidr: str | None
    """Range of all pods. Fixed. Default: `10.0.16.0/20`."""
    service_cidr: str | None
    """Range of Kubernetes services, /12 to /28. Fixed. Default: `10.0.8.0/21`."""
    admin_cidrs: Sequence[str] | None
    """Addresses and ranges that reach the Kubernetes API (port 6443 of the control planes) and the Talos API (port 50000 of all nodes). Needs an IPv4 one for yourself, or `current`: the public IPv4 address of whoever runs `pulumi up`. Default: your own public address when the cluster was created."""
    api_hostname: str | None
    """DNS name of the Kubernetes API for people, such as `api.example.com`; it goes into the certificates and the kubeconfig."""
    addons: AddonsDict | None
    """Add-ons of the cluster. Each is `true`, `false`, or a mapping, which switches it on. Without a setting it is off; projects from `bin/new` switch `cloud_controller` and `csi` on."""
    deletion_protection: bool | None
    """While true, a destroy is refused. Set it to false and run `pulumi up` before `pulumi destroy`. Default: `true`."""
    delete_volumes: bool | None
    """A destroy also deletes the volumes of claims. Run `pulumi up` before it. Default: `false`."""
    cilium: CiliumDict | None
    """Cilium, the cluster's network."""
    network: NetworkDict | None
    """Addresses of the nodes."""
    api: ApiDict | None
    """How clients outside reach the Kubernetes API."""
    firewall: FirewallDict | None
    """What is open beside the APIs."""
    talos: TalosDict | None
    """Image and machine configs of the nodes."""
    rollout: RolloutDict | None
    """How changes reach existing nodes."""
    backup: BackupDict | None
    """Snapshots of etcd."""
