"""
The official cluster autoscaler with its Hetzner provider: it creates and deletes the nodes of autoscaled pools.

It learns from a Secret how new servers are made. What it reads, and how it names and labels servers, is in
cluster-autoscaler/cloudprovider/hetzner of kubernetes/autoscaler.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import zip_longest
from typing import Any, Final

import pulumi
import pulumi_kubernetes as kubernetes
import yaml

from oxide_components.facts import naming
from oxide_components.facts.versions import CLUSTER_AUTOSCALER_IMAGE
from oxide_components.kubernetes.objects import NETWORK_NOT_READY
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.settings import WorkerPoolConfig

from . import objects
from .credentials import Credentials, fingerprint
from .expected_node import ARCHITECTURES, TYPE_LABELS
from .objects import READ, may

NAME: Final = naming.CLUSTER_AUTOSCALER

_PRIORITIES: Final = "cluster-autoscaler-priority-expander"
"""The autoscaler reads the ConfigMap of this name."""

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
    # The example for Hetzner lacks these, and without them the autoscaler waits for ever.
    may(READ, "resource.k8s.io", "resourceslices", "deviceclasses", "resourceclaims"),
]
"""What the official chart allows it everywhere, as far as it is used here."""

NAMESPACE_RULES: Final = [
    may(["create", "list", "watch"], "", "configmaps"),
    may(["delete", "get", "update"], "", "configmaps", names=["cluster-autoscaler-status"]),
    may(["create"], "coordination.k8s.io", "leases"),
    may(["get", "update"], "coordination.k8s.io", "leases", names=[NAME]),
]
"""What it may do in its own namespace."""


@dataclass(frozen=True, kw_only=True)
class NodeGroup:
    """One autoscaled pool, as the autoscaler sees it."""

    cluster: str
    pool: WorkerPoolConfig
    image: pulumi.Input[str]
    """The Talos snapshot that new servers boot from: its id, or a label selector, whose newest match counts."""
    user_data: pulumi.Input[str]
    """Machine config of new servers (secret)."""
    expected: pulumi.Output[dict[str, Any]]
    """What new nodes will be like (secret): see `ExpectedNode`."""
    config: pulumi.Input[str]
    """Value of the servers' label `config`."""
    fallback_types: Sequence[str] = ()
    """Each becomes a node group of its own, because a group has only one type."""

    @property
    def name(self) -> str:
        """Its name, with which those of its servers begin."""
        return naming.node_group(self.cluster, self.pool.name)

    @property
    def option(self) -> str:
        """What the autoscaler's option --nodes says of it."""
        pool, least = self.pool, self.pool.autoscale.min if self.pool.autoscale else 0
        return f"{least}:{pool.most}:{pool.server_type}:{pool.location}:{self.name}"

    @property
    def types(self) -> dict[str, str]:
        """The server type of each of the pool's groups by its name, the preferred one first."""
        fallbacks = {f"{self.name}-{one}": one for one in self.fallback_types}
        return {self.name: self.pool.server_type, **fallbacks}

    @property
    def fallback_options(self) -> list[str]:
        """What --nodes says of the groups with fall-back types. They have no minimum."""
        pool, (_, *others) = self.pool, self.types.items()
        return [f"0:{pool.most}:{kind}:{pool.location}:{name}" for name, kind in others]


def autoscaler(
    name: str,
    config: ClusterConfig,
    groups: Sequence[NodeGroup],
    *,
    firewall_id: pulumi.Input[int] | None,
    ssh_key_id: pulumi.Input[str],
    credentials: Credentials,
    opts: pulumi.ResourceOptions,
) -> pulumi.Resource:
    """Declare the autoscaler, and return what stands for its running with this configuration."""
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
        # Minutes. The autoscaler deletes a server that takes longer, by default after five.
        "HCLOUD_SERVER_CREATION_TIMEOUT": "10",
        **credentials.endpoint_variable,
    }
    if firewall_id is not None:
        environment["HCLOUD_FIREWALL"] = objects.id_text(firewall_id)
    annotations = {
        **credentials.annotations,
        # The pod reads the file once. It holds the cluster's own secrets, so that its hash can be shown.
        "oxide/config": pulumi.Output.unsecret(file.apply(fingerprint)),
    }
    deployment: pulumi.Resource = kubernetes.apps.v1.Deployment(
        name,
        # If a removal that was cut off, or a person, has stopped the autoscaler, the next run starts it again.
        metadata={**_METADATA, "annotations": {"pulumi.com/patchForce": "true"}},
        spec={
            "replicas": 1,
            "selector": {"matchLabels": _LABELS},
            # Two would make servers from two configurations.
            "strategy": {"type": "Recreate"},
            "template": {
                "metadata": {"labels": _LABELS, "annotations": annotations},
                "spec": _pod(groups, environment, credentials),
            },
        },
        opts=objects.options_after(opts, needs),
    )
    return deployment


def _cluster_file(groups: Sequence[NodeGroup], subnet: str) -> pulumi.Output[str]:
    """The file that tells the autoscaler how servers are made, and what nodes they become (secret)."""
    content = {
        "defaultSubnetIPRange": subnet,
        "nodeConfigs": {
            name: {
                "cloudInit": group.user_data,
                "imagesForArch": {ARCHITECTURES[group.pool.architecture]: group.image},
                "labels": group.expected["labels"].apply(partial(_with_type, server_type)),
                "taints": group.expected["taints"],
                "serverLabels": {
                    **naming.labels(group.cluster, role=naming.ROLE_WORKER, pool=group.pool.name),
                    naming.LABEL_CONFIG: group.config,
                },
            }
            for group in groups
            for name, server_type in group.types.items()
        },
    }
    return pulumi.Output.secret(pulumi.Output.json_dumps(content, sort_keys=True))


def _with_type(server_type: str, labels: Mapping[str, str]) -> dict[str, str]:
    return {**labels, **dict.fromkeys(TYPE_LABELS, server_type)}


def _has_fallbacks(groups: Sequence[NodeGroup]) -> bool:
    return any(group.fallback_types for group in groups)


def _priorities(
    name: str, groups: Sequence[NodeGroup], opts: pulumi.ResourceOptions
) -> pulumi.Resource:
    """Declare the priority expander's order. It skips a group for a while after a failed order."""
    ranks = zip_longest(*(group.types for group in groups))
    priorities = {100 - n: [f"^{one}$" for one in rank if one] for n, rank in enumerate(ranks)}
    config_map: pulumi.Resource = kubernetes.core.v1.ConfigMap(
        name,
        metadata=objects.named(_PRIORITIES),
        data={"priorities": yaml.safe_dump(priorities)},
        # Its name is fixed.
        opts=pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(delete_before_replace=True)),
    )
    return config_map


def _pod(
    groups: Sequence[NodeGroup], environment: Mapping[str, Any], credentials: Credentials
) -> dict[str, Any]:
    container = {
        "name": NAME,
        "image": CLUSTER_AUTOSCALER_IMAGE,
        "command": [
            "/cluster-autoscaler",
            "--cloud-provider=hetzner",
            "--enforce-node-group-min-size=true",
            # Otherwise a node with a replica of CoreDNS or an emptyDir would never go; a drain of Oxide moves them, too.
            "--skip-nodes-with-system-pods=false",
            "--skip-nodes-with-local-storage=false",
            # A node takes pods only when Cilium runs there, and would be taken for full until then.
            f"--startup-taint={NETWORK_NOT_READY}",
            *(["--expander=priority,least-waste"] if _has_fallbacks(groups) else []),
            *(f"--nodes={one}" for g in groups for one in (g.option, *g.fallback_options)),
        ],
        "env": [
            *objects.variables(environment),
            {"name": "HCLOUD_TOKEN", **credentials.variable("token")},
            {"name": "HCLOUD_NETWORK", **credentials.variable("network")},
        ],
        "resources": {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "600Mi"}},
        "securityContext": {**objects.CONFINED, "runAsNonRoot": True},
        "volumeMounts": [{"name": "config", "mountPath": "/config", "readOnly": True}],
    }
    return {
        **objects.ON_CONTROL_PLANES,
        "serviceAccountName": NAME,
        "priorityClassName": "system-cluster-critical",
        "securityContext": objects.UNPRIVILEGED,
        "containers": [container],
        "volumes": [{"name": "config", "secret": {"secretName": NAME}}],
    }
