"""
Deploy the cluster autoscaler, which creates and deletes the nodes of autoscaled pools.

The autoscaler reads the settings for new servers from a Secret. For the Secret's format, and for
how the autoscaler names and labels servers, see cluster-autoscaler/cloudprovider/hetzner in
kubernetes/autoscaler.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import zip_longest
from typing import Any, Final

import pulumi
import pulumi_kubernetes as kubernetes
import yaml

from oxide_components.clients.kubernetes.nodes import NETWORK_NOT_READY
from oxide_components.cluster.autoscaling.autoscaler_groups import NODE_LIMIT
from oxide_components.cluster.autoscaling.expected_node import ARCHITECTURES, TYPE_LABELS
from oxide_components.common.facts import naming
from oxide_components.common.facts.security_contexts import CONFINED, UNPRIVILEGED
from oxide_components.common.facts.versions import CLUSTER_AUTOSCALER_IMAGE
from oxide_components.engine.component import apply_all
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.settings import WorkerPoolConfig, flag_name

from . import objects
from .credentials import Credentials, fingerprint
from .objects import READ, may
from .rollouts import Rollouts

NAME: Final = naming.CLUSTER_AUTOSCALER

_PRIORITIES: Final = "cluster-autoscaler-priority-expander"
"""Name of the ConfigMap that the autoscaler's priority expander reads."""

_LABELS: Final = {"app": NAME}
_METADATA: Final = objects.named(NAME, labels=_LABELS)

CLUSTER_RULES: Final = [
    may(["create", "patch"], "", "events", "endpoints"),
    may(["create"], "", "pods/eviction"),
    may(["update"], "", "pods/status"),
    may([*READ, "update"], "", "nodes"),
    may(
        READ,
        "",
        "namespaces",
        "pods",
        "services",
        "replicationcontrollers",
        "persistentvolumeclaims",
        "persistentvolumes",
    ),
    may(READ, "apps", "daemonsets", "replicasets", "statefulsets"),
    may(READ, "batch", "jobs"),
    may(READ, "policy", "poddisruptionbudgets"),
    may(
        READ,
        "storage.k8s.io",
        "storageclasses",
        "csinodes",
        "csidrivers",
        "csistoragecapacities",
        "volumeattachments",
    ),
    # The upstream example for Hetzner omits these rules, and the autoscaler hangs without them.
    may(READ, "resource.k8s.io", "resourceslices", "deviceclasses", "resourceclaims"),
]
"""
The rules of the autoscaler's ClusterRole. They are the subset of the official Helm chart's rules
that the autoscaler needs on Hetzner.
"""

NAMESPACE_RULES: Final = [
    may(["create", "list", "watch"], "", "configmaps"),
    may(["delete", "get", "update"], "", "configmaps", names=["cluster-autoscaler-status"]),
    may(["create"], "coordination.k8s.io", "leases"),
    may(["get", "update"], "coordination.k8s.io", "leases", names=[NAME]),
]
"""The autoscaler's Role rules in its own namespace."""


@dataclass(frozen=True, kw_only=True)
class NodeGroup:
    """The cluster autoscaler's configuration for one autoscaled pool."""

    cluster: str
    pool: WorkerPoolConfig
    image: pulumi.Input[str]
    """
    The Talos image snapshot for new servers: either its ID, or a label selector, in which case the
    autoscaler uses the newest matching snapshot.
    """
    user_data: pulumi.Input[str]
    """The machine config of new servers, as a Pulumi secret."""
    expected: pulumi.Output[dict[str, Any]]
    """
    The labels and taints that new nodes will have, as a serialized `ExpectedNode` in a Pulumi
    secret.
    """
    config: pulumi.Input[str]
    """
    Value of the `config` label on new servers. Oxide uses it to find servers with an outdated
    machine config.
    """
    hetzner_labels: pulumi.Input[Mapping[str, str]]
    """The custom labels of new servers."""
    has_user_volume: pulumi.Input[bool] = False
    """Whether the machine config has a user volume, in which pods can keep data."""
    fallback_types: Sequence[str] = ()
    """
    The server types to try if the pool's own type is unavailable. Each gets its own autoscaler node
    group, because a node group has only one server type.
    """
    closed_types: Sequence[str] = ()
    """
    The server types whose node groups cannot grow. The pool may have nodes of these types, which
    the autoscaler would no longer scale down, and Oxide would replace, without their group.
    """

    @property
    def name(self) -> str:
        """
        The name of the pool's main node group in the autoscaler. The names of the pool's servers
        start with it.
        """
        return naming.node_group(self.cluster, self.pool.name)

    @property
    def option(self) -> str:
        """
        The value of the autoscaler's `--nodes` flag for the pool's main node group:
        `min:max:type:location:name`.
        """
        pool = self.pool
        return f"{pool.least}:{pool.most}:{pool.server_type}:{pool.location}:{self.name}"

    @property
    def types(self) -> dict[str, str]:
        """
        Maps the name of each of the pool's autoscaler node groups to the group's server type.

        The pool's own server type comes first, followed by the fallback types in order of
        preference.
        """
        others = (*self.fallback_types, *self.closed_types)
        fallbacks = {f"{self.name}-{server_type}": server_type for server_type in others}
        return {self.name: self.pool.server_type, **fallbacks}

    @property
    def fallback_options(self) -> list[str]:
        """
        The values of the autoscaler's `--nodes` flag for the node groups of the fallback server
        types. These groups have a minimum size of 0.
        """
        pool = self.pool
        _, *others = self.types.items()
        return [
            f"0:{0 if kind in self.closed_types else pool.most}:{kind}:{pool.location}:{name}"
            for name, kind in others
        ]


def autoscaler(
    name: str,
    config: ClusterConfig,
    groups: Sequence[NodeGroup],
    *,
    firewall_id: pulumi.Input[int] | None,
    ssh_key_id: pulumi.Input[str],
    credentials: Credentials,
    rollouts: Rollouts,
    opts: pulumi.ResourceOptions,
) -> pulumi.Resource:
    """Declare the cluster autoscaler with its config and RBAC, and return the wait for its pod."""
    file = _cluster_file(groups, str(config.network.worker_subnet))
    needs = [
        objects.fixed_secret(f"{name}-config", _METADATA, {"cluster.json": file}, opts),
        kubernetes.core.v1.ServiceAccount(f"{name}-account", metadata=_METADATA, opts=opts),
        *objects.bound_role(f"{name}-cluster-role", {"name": NAME}, CLUSTER_RULES, opts),
        *objects.bound_role(f"{name}-role", _METADATA, NAMESPACE_RULES, opts),
    ]
    if _has_fallbacks(groups):
        needs.append(_priorities(f"{name}-priorities", groups, opts))
    public = config.network.public_workers
    environment: dict[str, pulumi.Input[str]] = {
        "HCLOUD_CLUSTER_CONFIG_FILE": "/config/cluster.json",
        "HCLOUD_PUBLIC_IPV4": str(public).lower(),
        "HCLOUD_PUBLIC_IPV6": str(public and config.network.ipv6).lower(),
        "HCLOUD_SSH_KEY": ssh_key_id,
        # In minutes. The autoscaler deletes a server that takes longer; the default is 5.
        "HCLOUD_SERVER_CREATION_TIMEOUT": "10",
        **credentials.endpoint_variable,
    }
    if firewall_id is not None:
        environment["HCLOUD_FIREWALL"] = objects.id_text(firewall_id)
    annotations = {
        **credentials.annotations,
        # Restart the pod when the config file changes. The hash is safe to show: the secrets in the
        # file are random, so they cannot be guessed from it.
        "oxide/config": pulumi.Output.unsecret(file.apply(fingerprint)),
    }
    deployment = rollouts.deployment(
        name,
        # Force the patch, to restart an autoscaler that a user or an interrupted pool removal
        # scaled to zero.
        metadata={**_METADATA, "annotations": {"pulumi.com/patchForce": "true"}},
        spec={
            "replicas": 1,
            "selector": {"matchLabels": _LABELS},
            # `Recreate` would wait forever for the pod of a dead node. While the old pod ends,
            # leader election keeps the new one from creating servers.
            "strategy": {
                "type": "RollingUpdate",
                "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1},
            },
            "template": {
                "metadata": {"labels": _LABELS, "annotations": annotations},
                "spec": _pod(config, groups, environment, credentials),
            },
        },
        opts=objects.options_after(opts, needs),
    )
    return rollouts.wait("autoscaler", [deployment], addons=[NAME])


def _cluster_file(groups: Sequence[NodeGroup], subnet: str) -> pulumi.Output[str]:
    """
    Return the autoscaler's JSON config file as a Pulumi secret. It holds the image, user data,
    labels and taints of each node group.
    """
    content = {
        "defaultSubnetIPRange": subnet,
        "nodeConfigs": {
            name: {
                "cloudInit": group.user_data,
                "imagesForArch": {ARCHITECTURES[group.pool.architecture]: group.image},
                "labels": group.expected["labels"].apply(partial(_with_type, server_type)),
                "taints": group.expected["taints"],
                "serverLabels": apply_all(
                    partial(_server_labels, group), group.config, group.hetzner_labels
                ),
            }
            for group in groups
            for name, server_type in group.types.items()
        },
    }
    return pulumi.Output.secret(pulumi.Output.json_dumps(content, sort_keys=True))


def _server_labels(group: NodeGroup, config: str, custom: Mapping[str, str]) -> dict[str, str]:
    own = naming.labels(group.cluster, role=naming.ROLE_WORKER, pool=group.pool.name)
    return {**custom, **own, naming.LABEL_CONFIG: config}


def _with_type(server_type: str, labels: Mapping[str, str]) -> dict[str, str]:
    return {**labels, **dict.fromkeys(TYPE_LABELS, server_type)}


def _has_fallbacks(groups: Sequence[NodeGroup]) -> bool:
    return any(group.fallback_types for group in groups)


def _priorities(
    name: str, groups: Sequence[NodeGroup], opts: pulumi.ResourceOptions
) -> pulumi.Resource:
    """
    Declare the ConfigMap that makes the autoscaler try a pool's server types in order of
    preference.

    Each server type has its own node group. If a scale-up fails, the autoscaler skips that node
    group for a while, and so uses the group with the next server type.
    """
    ranks = zip_longest(*(group.types for group in groups))
    priorities = {
        100 - n: [f"^{group}$" for group in rank if group] for n, rank in enumerate(ranks)
    }
    config_map: pulumi.Resource = kubernetes.core.v1.ConfigMap(
        name,
        metadata=objects.named(_PRIORITIES),
        data={"priorities": yaml.safe_dump(priorities)},
        # The name is fixed, so the old ConfigMap has to be deleted first.
        opts=pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(delete_before_replace=True)),
    )
    return config_map


def _limit_flags(config: ClusterConfig, groups: Sequence[NodeGroup]) -> list[str]:
    """Limit the number of nodes, if full node groups would not fit the network or its CIDRs."""
    limit = config.node_limit
    fixed_nodes = config.control_planes + config.worker_count
    autoscaled_nodes = sum(group.pool.most * len(group.types) for group in groups)
    return [f"{NODE_LIMIT}{limit}"] if fixed_nodes + autoscaled_nodes > limit else []


def _local_storage_flag(groups: Sequence[NodeGroup]) -> pulumi.Output[str]:
    """
    Keep the nodes whose pods have a `hostPath`, if a pool has a user volume.

    The flag also keeps those with an `emptyDir`, in all pools, so it is off otherwise.
    """
    flags = pulumi.Output.all(*(group.has_user_volume for group in groups))
    return flags.apply(lambda found: f"--skip-nodes-with-local-storage={str(any(found)).lower()}")


def _extra_flags(config: ClusterConfig) -> list[str]:
    """Return the user's flags, sorted so that reordering them does not restart the pod."""
    given = config.autoscaler.extra_args
    keys = sorted(given, key=flag_name)
    flags = [f"--{flag_name(key)}={value}" for key in keys for value in given[key]]
    # Kubernetes would replace `$(HCLOUD_TOKEN)` with the token. It reads `$$` as `$`.
    return [flag.replace("$", "$$") for flag in flags]


def _pod(
    config: ClusterConfig,
    groups: Sequence[NodeGroup],
    environment: Mapping[str, Any],
    credentials: Credentials,
) -> dict[str, Any]:
    extra_flags = _extra_flags(config)
    container = {
        "name": NAME,
        "image": CLUSTER_AUTOSCALER_IMAGE,
        "command": [
            "/cluster-autoscaler",
            "--cloud-provider=hetzner",
            "--enforce-node-group-min-size=true",
            # Allow scaling down nodes that run CoreDNS. Oxide's drain evicts those pods too.
            "--skip-nodes-with-system-pods=false",
            _local_storage_flag(groups),
            # Without this, a node that is still waiting for Cilium would be treated as full.
            f"--startup-taint={NETWORK_NOT_READY}",
            *(["--expander=priority,least-waste"] if _has_fallbacks(groups) else []),
            *_limit_flags(config, groups),
            *extra_flags,
            *(f"--nodes={option}" for g in groups for option in (g.option, *g.fallback_options)),
        ],
        "env": [
            *objects.variables(environment),
            {"name": "HCLOUD_TOKEN", **credentials.variable("token")},
            {"name": "HCLOUD_NETWORK", **credentials.variable("network")},
        ],
        "resources": {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "600Mi"}},
        "securityContext": {**CONFINED, "runAsNonRoot": True},
        "volumeMounts": [{"name": "config", "mountPath": "/config", "readOnly": True}],
    }
    if extra_flags:
        # Put the end of the log into the pod's status, where the wait finds a rejected flag.
        container["terminationMessagePolicy"] = "FallbackToLogsOnError"
    return {
        **objects.ON_CONTROL_PLANES,
        "serviceAccountName": NAME,
        "priorityClassName": "system-cluster-critical",
        "securityContext": UNPRIVILEGED,
        "containers": [container],
        "volumes": [{"name": "config", "secret": {"secretName": NAME}}],
    }
