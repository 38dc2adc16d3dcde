"""Names, labels and type tokens, in one place because users, state files and the cloud all hold on to them."""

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
"""Pool that `workers` and `workerServerType` describe."""

ROLE_CONTROL_PLANE: Final = "control-plane"
ROLE_WORKER: Final = "worker"

LABEL_CLUSTER: Final = "cluster"
LABEL_UID: Final = "cluster-uid"
"""Text that no other cluster has, not even one of the same name."""
LABEL_IMAGE: Final = "talos-image"
"""On Talos images and what makes them: the architecture."""
LABEL_ROLE: Final = "role"
LABEL_POOL: Final = "pool"
LABEL_INDEX: Final = "index"
LABEL_GENERATION: Final = "generation"
"""On servers from a pool's second generation on."""
LABEL_KUBERNETES: Final = "kubernetes-upgraded-to"
"""On control planes: the version of the last Kubernetes upgrade that has finished."""
LABEL_NETWORK: Final = "network"
"""On volumes: id of the network of the cluster that made them, because a later cluster may have the same name."""
LABEL_STACK: Final = "stack"
"""On servers: the stack that made them, because pools of other programs carry the name of the same cluster."""

SERVERS_PER_PLACEMENT_GROUP: Final = 10
"""Hetzner's limit for a placement group of type spread."""

MAX_HOSTNAME_LENGTH: Final = 63
"""Length of an RFC 1123 label; a server's name is its host name and its Kubernetes node name."""

_DNS_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?")

POOL_NODE_LABEL = "oxide/pool"

ETCD_BACKUP: Final = "etcd-backup"
"""Name of the CronJob that backs etcd up, and of what belongs to it in kube-system."""

NODE_GROUP_LABEL = "hcloud/node-group"
"""Names the node group of an autoscaled node, on its server and on its Node object. The cluster autoscaler knows its servers by it."""

CLUSTER_AUTOSCALER: Final = "cluster-autoscaler"
"""Name of the autoscaler's objects in the namespace kube-system."""

AUTOSCALER_SUFFIX: Final = 16
"""Digits that the cluster autoscaler adds to the name of a node group for a server (newNodeName in its source)."""

LABEL_CONFIG: Final = "config"
"""On autoscaled servers: text that another machine config or server type makes different."""

FACTS: Final = "OXIDE_FACTS"
"""Variable with which `oxide plan` asks a preview for more data, and the prefix of the answers."""

NOT_A_LOAD_BALANCER_TARGET = "node.kubernetes.io/exclude-from-external-load-balancers"
"""Kubernetes node label that keeps a node out of the load balancers of Services."""

ENCRYPTION_SECRET: Final = "hcloud-csi-encryption"
"""Secret in kube-system with the passphrase of encrypted volumes."""

PASSPHRASE_KEY: Final = "encryption-passphrase"
"""Key in that secret, as the driver reads it (docs/kubernetes/guides/encrypted-volumes.md of hetznercloud/csi-driver)."""


def is_dns_label(name: str) -> bool:
    """Whether a name is an RFC 1123 label: lower-case letters, digits and inner hyphens, at most 63 characters."""
    return len(name) <= MAX_HOSTNAME_LENGTH and _DNS_LABEL.fullmatch(name) is not None


def is_dns_name(name: str) -> bool:
    """Whether a name is a fully qualified DNS name: two or more labels, at most 253 characters, not an IP address."""
    labels = name.split(".")
    is_qualified = len(labels) > 1 and not labels[-1].isdigit()
    return is_qualified and len(name) <= 253 and all(map(is_dns_label, labels))


def generation_name(pool: str, generation: int = 1) -> str:
    """Pool's part of names: the pool's name, and from the second generation on that with the generation's number."""
    return pool if generation == 1 else f"{pool}-g{generation}"


def server_name(cluster: str, pool: str, index: int, generation: int = 1) -> str:
    """Name of a server, which is also its host name and node name. Indices start at 1 in each generation."""
    return f"{cluster}-{generation_name(pool, generation)}-{index}"


def node_name(server: str, labels: Mapping[str, str]) -> str:
    """
    Name of the node on a server of a cluster.

    People can give the server a different name, which the node never hears of. So its labels count.
    """
    cluster, pool, index = (labels.get(key) for key in (LABEL_CLUSTER, LABEL_POOL, LABEL_INDEX))
    if not (cluster and pool and index and index.isdigit()):
        # An autoscaled server has no index.
        return server
    if re.fullmatch(rf"{re.escape(f'{cluster}-{pool}')}(-g\d+)?-{index}", server):
        # Servers of earlier releases lack the label of their generation.
        return server
    return server_name(cluster, pool, int(index), int(labels.get(LABEL_GENERATION, 1)))


def node_group(cluster: str, pool: str) -> str:
    """Name of an autoscaled pool in the whole Hetzner project, with which its servers' names begin.

    The hash keeps pool b-c of cluster a apart from pool c of cluster a-b: the autoscaler of one would delete the nodes of the other.
    """
    digest = hashlib.sha256(f"{cluster}/{pool}".encode()).hexdigest()[:4]
    return f"{cluster}-{pool}-{digest}"


def api_hostname(cluster: str) -> str:
    """Name under which nodes reach the Kubernetes API; it exists on the nodes only and never changes."""
    return f"api.{cluster}.internal"


def api_load_balancer_name(cluster: str) -> str:
    """Name of the API's load balancer, and of its cluster entry in kubeconfigs."""
    return f"{cluster}-api"


def in_turn(values: Sequence[_Value], index: int) -> _Value:
    """What member `index` of a pool, counted from 1, gets of the values that are given out in turn."""
    return values[(index - 1) % len(values)]


def group_index(index: int) -> int:
    """Number of the placement group that holds server `index`; both count from 1, ten servers to a group."""
    return (index - 1) // SERVERS_PER_PLACEMENT_GROUP + 1


def group_count(servers: int) -> int:
    """How many placement groups a pool of that many servers needs."""
    return group_index(servers)


def placement_group_name(cluster: str, pool: str, group: int, generation: int = 1) -> str:
    """Name of a pool's placement group; groups count from 1 in each generation."""
    return f"{cluster}-{generation_name(pool, generation)}-{group}"


def labels(
    cluster: str,
    *,
    role: str | None = None,
    pool: str | None = None,
    index: int | None = None,
    generation: int = 1,
) -> dict[str, str]:
    """Labels of everything that Oxide, or the cluster autoscaler for it, creates at Hetzner; servers carry role, pool and index as well.

    `hetzner.server` adds the stack and `hetzner.ownership` the cluster's uid. With the next `pulumi up`, existing objects get a label
    that is added here, but for autoscaled servers and Talos snapshots.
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
