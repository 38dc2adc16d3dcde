"""The cluster-wide arguments of nodes, their machine configs and their servers."""

from collections.abc import Sequence
from functools import partial
from typing import Any, NotRequired

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.engine.component import apply_all, computed
from oxide_components.engine.properties import dump, load
from oxide_components.provider.machine_config.documents import (
    ClusterFacts,
    NodeFacts,
    cluster_endpoint,
    control_plane_documents,
    to_patch,
    worker_documents,
)
from oxide_components.provider.nodes.node_info import NodeInfo

from . import dry_run, provider_functions
from .config_report import reported
from .given_patches import GivenPatches, patch_texts
from .provider_functions import MachineSecrets
from .server import ServerPool


class ClusterArgs(ClusterFacts):
    """
    The cluster-wide values that go into every node's machine config.

    Despite the name, these are not the arguments of the `Cluster` component. For those, see
    `ClusterDict`.
    """

    kubernetes_version: pulumi.Input[str]
    """Kubernetes version without the `v` prefix, for example 1.35.4."""
    config_contract: pulumi.Input[str]
    """
    The Talos version whose machine config format Oxide generates. It is set when the cluster is
    created, and does not change with upgrades.
    """
    machine_secrets: pulumi.Input[MachineSecrets]
    """The cluster's CAs, keys and tokens, as returned by `TalosSecrets`."""
    uid: NotRequired[pulumi.Input[str | None]]
    """Unique ID of the cluster, set as a label on its servers. Default: no such label."""
    ssh_key_id: NotRequired[pulumi.Input[str | None]]
    """
    ID of the SSH key for new servers. Default: none, in which case Hetzner emails a root password
    for each new server.
    """
    placement_groups: NotRequired[pulumi.Input[bool | None]]
    """Whether new servers join their pool's placement group. Default: true."""
    config_patches: NotRequired[pulumi.Input[Sequence[str]]]
    """
    Strategic merge patches for the machine config of every node, as YAML. They are applied before
    the patches that are specific to the control planes or to a worker pool. Default: none.
    """


def machine_configuration(
    machine_type: str,
    cluster: ClusterArgs,
    node: NodeFacts,
    patches: Sequence[GivenPatches],
    parent: pulumi.Resource,
) -> pulumi.Output[str]:
    """Generate a node's secret machine config. `patches` apply after the cluster-wide patches."""
    generate = partial(_generated, machine_type, parent)
    if dry_run.is_requested():
        # Keep only the `ClusterArgs` keys. `cluster` may be a `JoinArgs`, some of whose other
        # values resolve only once the nodes exist.
        args = {key: one for key, one in cluster.items() if key in ClusterArgs.__annotations__}
        return reported(generate, machine_type, args, node, patches)
    return generate(cluster, node, patches)


def _generated(
    machine_type: str,
    parent: pulumi.Resource,
    cluster: ClusterArgs,
    node: NodeFacts,
    patches: Sequence[GivenPatches],
) -> pulumi.Output[str]:
    documents = worker_documents if machine_type == "worker" else control_plane_documents
    # Pass on only the fields that Oxide's own config documents need, so that the secrets are not
    # copied.
    facts = {key: one for key, one in cluster.items() if key in ClusterFacts.__annotations__}
    own = dump(node)

    def all_patches(of_all: Sequence[str], of_pool: Sequence[Any], *known: Any) -> list[str]:
        of_cluster: Any = dict(zip(facts, known, strict=False))
        of_node = dict(zip(own, known[len(facts) :], strict=True))
        return [
            to_patch(documents(of_cluster, load(NodeFacts, of_node))),
            *of_all,
            *patch_texts(of_pool),
        ]

    given = cluster.get("config_patches", []), list(patches)
    return provider_functions.machine_configuration(
        machine_type=machine_type,
        cluster_name=cluster["name"],
        cluster_endpoint=computed(cluster_endpoint, cluster["name"]),
        machine_secrets=cluster["machine_secrets"],
        config_contract=cluster["config_contract"],
        kubernetes_version=cluster["kubernetes_version"],
        patches=apply_all(all_patches, *given, *facts.values(), *own.values()),
        parent=parent,
    )


def declare_node(
    servers: ServerPool,
    node: PlannedNode,
    config: pulumi.Output[str],
    opts: pulumi.ResourceOptions | None,
    primary_ip: hcloud.PrimaryIp | None = None,
) -> NodeInfo:
    """Declare a node's server and reverse DNS entries, with the dependencies in `opts`."""
    server = servers.server(node, config, primary_ip, opts)
    private = servers.private_address(node, server)
    lacks = servers.lacks(node, server, private)
    if node.private_address:
        # Use the fixed addresses, so that they are known before the server exists.
        private = pulumi.Output.from_input(node.private_address)
        public = primary_ip.ip_address if primary_ip else pulumi.Output.from_input("")
    else:
        public = apply_all(lambda ok, ipv4: ipv4 if ok else "", servers.public, server.ipv4_address)
    return NodeInfo(
        resource_name=servers.resource_name(node),
        name=node.name,
        role=node.role,
        pool=node.pool,
        private_address=private,
        public_address=public,
        address=apply_all(lambda one, other: one or other, public, private),
        server=server,
        names=servers.reverse_dns(node, server, primary_ip, opts),
        lacks=lacks,
        hetzner_labels=servers.custom_labels(node),
        server_type=servers.server_type,
        fallback_types=servers.fallback_types,
        image_id=servers.image,
        machine_configuration=config,
    )
