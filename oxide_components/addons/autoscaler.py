"""
The official cluster autoscaler with its Hetzner provider: it creates and deletes the nodes of autoscaled pools.

It learns from a Secret how new servers are made. What it reads, and how it names and labels servers, is in
cluster-autoscaler/cloudprovider/hetzner of kubernetes/autoscaler.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.facts import naming
from oxide_components.facts.versions import CLUSTER_AUTOSCALER_IMAGE
from oxide_components.kubernetes.objects import NETWORK_NOT_READY
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema import WorkerPoolConfig

from . import objects
from .credentials import Credentials, fingerprint
from .expected_node import ARCHITECTURES
from .objects import READ, may

NAME: Final = naming.CLUSTER_AUTOSCALER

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

    @property
    def name(self) -> str:
        """Its name, with which those of its servers begin."""
        return naming.node_group(self.cluster, self.pool.name)

    @property
    def option(self) -> str:
        """What the autoscaler's option --nodes says of it."""
        pool, least = self.pool, self.pool.autoscale.min if self.pool.autoscale else 0
        return f"{least}:{pool.most}:{pool.server_type}:{pool.location}:{self.name}"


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
            group.name: {
                "cloudInit": group.user_data,
                "imagesForArch": {ARCHITECTURES[group.pool.architecture]: group.image},
                "labels": group.expected["labels"],
                "taints": group.expected["taints"],
                "serverLabels": {
                    **naming.labels(group.cluster, role=naming.ROLE_WORKER, pool=group.pool.name),
                    naming.LABEL_CONFIG: group.config,
                },
            }
            for group in groups
        },
    }
    return pulumi.Output.secret(pulumi.Output.json_dumps(content, sort_keys=True))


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
            *(f"--nodes={group.option}" for group in groups),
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
