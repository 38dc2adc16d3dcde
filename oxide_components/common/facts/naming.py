"""
Defines the resource names, labels and Pulumi type tokens that users, Pulumi states and existing
Hetzner resources rely on.
"""

import hashlib
import re
from collections.abc import Mapping, Sequence
from typing import Final

from .hetzner_limits import SERVICE_LABEL

TYPE_CLUSTER: Final = "oxide:index:Cluster"
TYPE_TALOS_SECRETS: Final = "oxide:index:TalosSecrets"
TYPE_IMAGE: Final = "oxide:index:Image"
TYPE_NETWORK: Final = "oxide:index:Network"
TYPE_FIREWALL: Final = "oxide:index:Firewall"
TYPE_API_LOAD_BALANCER: Final = "oxide:index:ApiLoadBalancer"
TYPE_CONTROL_PLANE: Final = "oxide:index:ControlPlane"
TYPE_OPERATIONS: Final = "oxide:index:Operations"
TYPE_WORKER_POOL: Final = "oxide:index:WorkerPool"
TYPE_CILIUM_RELEASE: Final = "oxide:index:CiliumRelease"

KUBERNETES_PROVIDER: Final = "pulumi:providers:kubernetes"

KUBERNETES_OBJECTS: Final = "**kubernetes:*/*:**"
"""
A pattern for Pulumi's `--exclude` flag that matches the URNs of all Helm releases and Kubernetes
objects.
"""

CONTROL_PLANE_POOL: Final = "cp"
"""Pool name of the control planes; no worker pool may use it."""

DEFAULT_WORKER_POOL: Final = "worker"
"""The name of the worker pool that the settings `workers` and `workerServerType` configure."""

ROLE_CONTROL_PLANE: Final = "control-plane"
ROLE_WORKER: Final = "worker"

LABEL_CLUSTER: Final = "cluster"
LABEL_UID: Final = "cluster-uid"
"""
The Hetzner label that holds the cluster's unique ID, which distinguishes clusters of the same name.
"""
LABEL_IMAGE: Final = "talos-image"
"""
The Hetzner label on Talos image snapshots, and on the temporary servers that build them. Its value
is the CPU architecture.
"""
LABEL_TALOS: Final = "talos-version"
LABEL_SCHEMATIC: Final = "schematic"
LABEL_MANAGER: Final = "managed-by"
LABEL_ROLE: Final = "role"
LABEL_POOL: Final = "pool"
LABEL_INDEX: Final = "index"
LABEL_GENERATION: Final = "generation"
"""
The Hetzner label on a server that holds its pool's `generation` setting, a number that users raise
to replace the pool's servers. Servers of generation 1 do not have this label.
"""
LABEL_KUBERNETES: Final = "kubernetes-upgraded-to"
"""
The Hetzner label on control plane servers that holds the version of the last finished Kubernetes
upgrade.
"""
LABEL_KUBERNETES_ATTEMPT: Final = "oxide/kubernetes-upgrade"
"""The Hetzner label on control plane servers that holds the version of an unfinished upgrade."""
LABEL_INTERIM: Final = "oxide/interim"
"""Marks the firewall that keeps the APIs open during the switch to private access."""
LABEL_RESTORE: Final = "oxide/restored-at"
"""The Hetzner label on control plane servers that holds the time of the last restore of etcd."""
LABEL_RECONNECTED: Final = "oxide/reconnected"
"""The Hetzner label on control plane servers that holds the restore that `reconnect` settled."""
LABEL_NETWORK: Final = "network"
"""
The Hetzner label on volumes that holds the ID of the cluster's network. The cluster's name is not
enough to tell which cluster owns a volume, because a later cluster may reuse the name.
"""
LABEL_STACK: Final = "stack"
"""
The Hetzner label on a server that identifies the Pulumi stack that created it. Several stacks can
add worker pools to one cluster.
"""

SERVERS_PER_PLACEMENT_GROUP: Final = 10
"""The maximum number of servers in a Hetzner placement group of type `spread`."""

MAX_HOSTNAME_LENGTH: Final = 63
"""
The maximum length of an RFC 1123 label. It limits server names, because a server's name is also its
hostname and its Kubernetes node name.
"""

_DNS_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?")

POOL_NODE_LABEL = "oxide/pool"

CERTIFICATE_APPROVER: Final = "kubelet-serving-cert-approver"

ETCD_BACKUP: Final = "etcd-backup"
"""The name of the etcd backup CronJob and of its related objects in kube-system."""

NODE_GROUP_LABEL = "hcloud/node-group"
"""
The label, on both Hetzner servers and Kubernetes Nodes, by which the cluster autoscaler identifies
the members of a node group.
"""

CLUSTER_AUTOSCALER: Final = "cluster-autoscaler"
"""Name of the autoscaler's objects in the namespace kube-system."""

AUTOSCALER_SUFFIX: Final = 16
"""
The maximum length of the random hexadecimal suffix that the cluster autoscaler appends to a node
group's name to name a server. See `newNodeName` in the autoscaler's source.
"""

LABEL_CONFIG: Final = "config"
"""
The Hetzner label by which Oxide finds outdated servers in an autoscaled pool. Its value for new
servers changes whenever the pool's machine config or server type changes.
"""

_RESERVED_LABELS: Final = frozenset(
    {
        LABEL_CLUSTER,
        LABEL_CONFIG,
        LABEL_GENERATION,
        LABEL_IMAGE,
        LABEL_INDEX,
        LABEL_KUBERNETES,
        LABEL_MANAGER,
        LABEL_NETWORK,
        LABEL_POOL,
        LABEL_ROLE,
        LABEL_SCHEMATIC,
        LABEL_STACK,
        LABEL_TALOS,
        LABEL_UID,
        NODE_GROUP_LABEL,
        SERVICE_LABEL,
    }
)
"""Give new Hetzner labels the prefix `oxide/` instead: users may already have any other key."""

PLAN_DATA: Final = "OXIDE_FACTS"
"""
The environment variable with which `oxide plan` requests extra data from a Pulumi preview. The
preview returns the data in log messages that start with this same string.
"""

ETCD_BACKUP_ROLE: Final = "os:etcd:backup"
"""The Talos role that may take etcd snapshots and list etcd members."""

NOT_A_LOAD_BALANCER_TARGET = "node.kubernetes.io/exclude-from-external-load-balancers"
"""Kubernetes node label that keeps a node out of the load balancers of Services."""

ENCRYPTION_SECRET: Final = "hcloud-csi-encryption"
"""The name of the Secret in kube-system that holds the passphrase of encrypted CSI volumes."""

PASSPHRASE_KEY: Final = "encryption-passphrase"
"""
The key under which the Secret `ENCRYPTION_SECRET` holds the passphrase. Source:
docs/kubernetes/guides/encrypted-volumes.md of hetznercloud/csi-driver.
"""


def is_reserved_label(key: str) -> bool:
    """Return whether Oxide sets a Hetzner label with this key, or finds resources by it."""
    return key in _RESERVED_LABELS or key.startswith("oxide/")


def is_dns_label(name: str) -> bool:
    """
    Return whether a name is an RFC 1123 label: up to 63 lowercase letters, digits and hyphens, with
    no hyphen at either end.
    """
    return len(name) <= MAX_HOSTNAME_LENGTH and _DNS_LABEL.fullmatch(name) is not None


def is_dns_name(name: str) -> bool:
    """Return whether a name is a valid DNS name with two or more labels, and not an IP address."""
    labels = name.split(".")
    is_qualified = len(labels) > 1 and not labels[-1].isdigit()
    return is_qualified and len(name) <= 253 and all(map(is_dns_label, labels))


def generation_name(pool: str, generation: int = 1) -> str:
    """
    Return the string that stands for a pool in the names of its resources.

    `generation` is the pool setting that users raise to replace the pool's servers. For a pool
    named `web`, the result is `web` in generation 1, `web-g2` in generation 2, and so on.
    """
    return pool if generation == 1 else f"{pool}-g{generation}"


def server_name(cluster: str, pool: str, index: int, generation: int = 1) -> str:
    """Return a server's name, which is also its hostname and node name. Indexes start at 1."""
    return f"{cluster}-{generation_name(pool, generation)}-{index}"


def node_name(server: str, labels: Mapping[str, str]) -> str:
    """
    Return the Kubernetes node name of a server, given the server's name and Hetzner labels.

    If the name and the labels disagree, the node name is derived from the labels, because renaming
    a server at Hetzner does not rename its node.
    """
    cluster, pool, index = (labels.get(key) for key in (LABEL_CLUSTER, LABEL_POOL, LABEL_INDEX))
    if not (cluster and pool and index and index.isdigit()):
        # An autoscaled server has no index.
        return server
    if re.fullmatch(rf"{re.escape(f'{cluster}-{pool}')}(-g\d+)?-{index}", server):
        # Trust a name of this form: servers from earlier releases have no generation label.
        return server
    return server_name(cluster, pool, int(index), int(labels.get(LABEL_GENERATION, 1)))


def node_group(cluster: str, pool: str) -> str:
    """
    Return the name of a pool's node group in the cluster autoscaler. The names of the pool's
    servers start with it.

    The name ends in a hash, because pool `b-c` of cluster `a` and pool `c` of cluster `a-b` would
    otherwise have the same node group, and each cluster's autoscaler would delete the other
    cluster's nodes.
    """
    digest = hashlib.sha256(f"{cluster}/{pool}".encode()).hexdigest()[:4]
    return f"{cluster}-{pool}-{digest}"


def api_hostname(cluster: str) -> str:
    """Return the hostname by which nodes reach the Kubernetes API. It resolves only on nodes."""
    return f"api.{cluster}.internal"


def api_load_balancer_name(cluster: str) -> str:
    """
    Return the name of the Kubernetes API load balancer. In kubeconfigs, the `clusters` entry that
    points to the load balancer has this name too.
    """
    return f"{cluster}-api"


def in_turn[Value](values: Sequence[Value], index: int) -> Value:
    """
    Return the entry of `values` for the server with this 1-based `index` in its pool. The values
    are assigned round-robin.
    """
    return values[(index - 1) % len(values)]


def group_index(index: int) -> int:
    """
    Return the number of the placement group for the server with this `index` in its pool. Both
    numbers start at 1, and each group holds ten servers.
    """
    return (index - 1) // SERVERS_PER_PLACEMENT_GROUP + 1


def group_count(servers: int) -> int:
    """Return the number of placement groups that a pool with this many servers needs."""
    return group_index(servers)


def placement_group_name(cluster: str, pool: str, group: int, generation: int = 1) -> str:
    """
    Return the name of one of a pool's placement groups.

    `group` is the group's number, starting at 1. Each value of the pool's `generation` setting has
    its own set of groups.
    """
    return f"{cluster}-{generation_name(pool, generation)}-{group}"


def labels(
    cluster: str,
    *,
    role: str | None = None,
    pool: str | None = None,
    index: int | None = None,
    generation: int = 1,
) -> dict[str, str]:
    """
    Return the labels for a Hetzner resource of a cluster. For a server, also pass `role`, `pool`
    and `index`.

    The result lacks two labels: the module `servers.server` adds `stack`, and `hetzner.ownership`
    adds `cluster-uid`.

    If you add a label to this function, the next `pulumi up` applies it to existing resources,
    except for autoscaled servers and Talos snapshots.
    """
    candidates = {
        LABEL_CLUSTER: cluster,
        LABEL_MANAGER: "oxide",
        LABEL_ROLE: role,
        LABEL_POOL: pool,
        LABEL_INDEX: None if index is None else str(index),
        LABEL_GENERATION: None if generation == 1 else str(generation),
    }
    return {key: value for key, value in candidates.items() if value is not None}
