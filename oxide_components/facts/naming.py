"""Defines the names, labels and type tokens that users, states and Hetzner resources rely on."""

import hashlib
import re
from collections.abc import Mapping, Sequence
from typing import Final, TypeVar

_Value = TypeVar("_Value")

TYPE_CLUSTER: Final = "oxide:index:Cluster"
TYPE_TALOS_SECRETS: Final = "oxide:index:TalosSecrets"
TYPE_NETWORK: Final = "oxide:index:Network"
TYPE_FIREWALL: Final = "oxide:index:Firewall"
TYPE_API_LOAD_BALANCER: Final = "oxide:index:ApiLoadBalancer"
TYPE_CONTROL_PLANE: Final = "oxide:index:ControlPlane"
TYPE_WORKER_POOL: Final = "oxide:index:WorkerPool"
TYPE_CILIUM_RELEASE: Final = "oxide:index:CiliumRelease"

KUBERNETES_OBJECTS: Final = "**kubernetes:*/*:**"
"""Matches the URNs of Helm releases and Kubernetes objects in Pulumi's `--exclude`."""

CONTROL_PLANE_POOL: Final = "cp"
"""Pool name of the control planes; no worker pool may use it."""

DEFAULT_WORKER_POOL: Final = "worker"
"""The name of the pool that `workers` and `workerServerType` configure."""

ROLE_CONTROL_PLANE: Final = "control-plane"
ROLE_WORKER: Final = "worker"

LABEL_CLUSTER: Final = "cluster"
LABEL_UID: Final = "cluster-uid"
"""The label with the cluster's unique ID, which distinguishes clusters of the same name."""
LABEL_IMAGE: Final = "talos-image"
"""The label on Talos snapshots and their builder servers. Its value is the architecture."""
LABEL_ROLE: Final = "role"
LABEL_POOL: Final = "pool"
LABEL_INDEX: Final = "index"
LABEL_GENERATION: Final = "generation"
"""The label with a server's generation. First-generation servers do not have it."""
LABEL_KUBERNETES: Final = "kubernetes-upgraded-to"
"""The label on control planes with the version of the last finished Kubernetes upgrade."""
LABEL_NETWORK: Final = "network"
"""
The label on volumes that holds the cluster's network ID. The cluster name alone is not enough,
because a later cluster may reuse it.
"""
LABEL_STACK: Final = "stack"
"""
The label on servers with the stack that created them. Several stacks can add pools to a cluster.
"""

SERVERS_PER_PLACEMENT_GROUP: Final = 10
"""Hetzner's limit for a placement group of type spread."""

MAX_HOSTNAME_LENGTH: Final = 63
"""The length limit of an RFC 1123 label. A server's name is also its hostname and node name."""

_DNS_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?")

POOL_NODE_LABEL = "oxide/pool"

ETCD_BACKUP: Final = "etcd-backup"
"""The name of the etcd backup CronJob and of its related objects in kube-system."""

NODE_GROUP_LABEL = "hcloud/node-group"
"""The server and Node label by which the cluster autoscaler identifies a node group's members."""

CLUSTER_AUTOSCALER: Final = "cluster-autoscaler"
"""Name of the autoscaler's objects in the namespace kube-system."""

AUTOSCALER_SUFFIX: Final = 16
"""The most hex digits that the autoscaler appends to a node group's name (`newNodeName`)."""

LABEL_CONFIG: Final = "config"
"""The label on autoscaled servers whose value changes with the machine config or server type."""

PLAN_DATA: Final = "OXIDE_FACTS"
"""
The environment variable with which `oxide plan` requests extra data from a preview. It is also the
prefix of the log messages that carry the data.
"""

NOT_A_LOAD_BALANCER_TARGET = "node.kubernetes.io/exclude-from-external-load-balancers"
"""Kubernetes node label that keeps a node out of the load balancers of Services."""

ENCRYPTION_SECRET: Final = "hcloud-csi-encryption"
"""Secret in kube-system with the passphrase of encrypted volumes."""

PASSPHRASE_KEY: Final = "encryption-passphrase"
"""
The passphrase's key in the CSI Secret (docs/kubernetes/guides/encrypted-volumes.md of
hetznercloud/csi-driver).
"""


def is_dns_label(name: str) -> bool:
    """Return whether a name is an RFC 1123 label: up to 63 of a-z, 0-9 and inner hyphens."""
    return len(name) <= MAX_HOSTNAME_LENGTH and _DNS_LABEL.fullmatch(name) is not None


def is_dns_name(name: str) -> bool:
    """Return whether a name is a valid DNS name with two or more labels, and not an IP address."""
    labels = name.split(".")
    is_qualified = len(labels) > 1 and not labels[-1].isdigit()
    return is_qualified and len(name) <= 253 and all(map(is_dns_label, labels))


def generation_name(pool: str, generation: int = 1) -> str:
    """Return a pool's part of resource names: `pool`, or `pool-g2` from generation 2 on."""
    return pool if generation == 1 else f"{pool}-g{generation}"


def server_name(cluster: str, pool: str, index: int, generation: int = 1) -> str:
    """Return a server's name, which is also its hostname and node name. Indexes start at 1."""
    return f"{cluster}-{generation_name(pool, generation)}-{index}"


def node_name(server: str, labels: Mapping[str, str]) -> str:
    """
    Return the node name of a server, given the server's name and labels.

    The labels take precedence, because renaming a server at Hetzner does not rename its node.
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
    Return the autoscaler's node group name for a pool, which prefixes its servers' names.

    The hash distinguishes pool b-c of cluster a from pool c of cluster a-b. Otherwise one cluster's
    autoscaler would delete the other's nodes.
    """
    digest = hashlib.sha256(f"{cluster}/{pool}".encode()).hexdigest()[:4]
    return f"{cluster}-{pool}-{digest}"


def api_hostname(cluster: str) -> str:
    """Return the hostname by which nodes reach the Kubernetes API. It resolves only on nodes."""
    return f"api.{cluster}.internal"


def api_load_balancer_name(cluster: str) -> str:
    """Return the name of the API load balancer, which is also its cluster name in kubeconfigs."""
    return f"{cluster}-api"


def in_turn(values: Sequence[_Value], index: int) -> _Value:
    """Pick a value round-robin for the pool member with this 1-based index."""
    return values[(index - 1) % len(values)]


def group_index(index: int) -> int:
    """Return the 1-based number of the placement group for a server. Each group holds ten."""
    return (index - 1) // SERVERS_PER_PLACEMENT_GROUP + 1


def group_count(servers: int) -> int:
    """Return the number of placement groups that a pool with this many servers needs."""
    return group_index(servers)


def placement_group_name(cluster: str, pool: str, group: int, generation: int = 1) -> str:
    """Return the name of a pool's placement group. Groups count from 1 in each generation."""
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
    Return the labels for a Hetzner resource of a cluster. Servers also get role, pool and index.

    The stack label is added in `hetzner.server`, and the uid label in `hetzner.ownership`. If you
    add a label here, the next `pulumi up` applies it to existing resources, except for autoscaled
    servers and Talos snapshots.
    """
    found = {
        LABEL_CLUSTER: cluster,
        "managed-by": "oxide",
        LABEL_ROLE: role,
        LABEL_POOL: pool,
        LABEL_INDEX: None if index is None else str(index),
        LABEL_GENERATION: None if generation == 1 else str(generation),
    }
    return {key: value for key, value in found.items() if value is not None}
