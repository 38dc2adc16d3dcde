"""
Turns the cluster's secrets into a node's machine config, and declares the node's server.

The Talos provider generates the config from `cluster["machine_secrets"]` and the patches.
`ServerPool.server` in the module `server` passes it to Hetzner as `user_data`.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.components.machine_config import dry_run, provider_functions
from oxide_components.components.machine_config.cluster_args import ClusterArgs
from oxide_components.components.machine_config.config_report import reported
from oxide_components.components.machine_config.documents import (
    ClusterFacts,
    NodeFacts,
    cluster_endpoint,
    own_patch,
)
from oxide_components.components.machine_config.given_patches import GivenPatches, patch_texts
from oxide_components.engine.component import apply_all, computed
from oxide_components.engine.program_data import program_data
from oxide_components.engine.properties import dump, load

from .server import ServerPool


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
        args = {key: value for key, value in cluster.items() if key in ClusterArgs.__annotations__}
        return reported(generate, machine_type, args, node, patches)
    return generate(cluster, node, patches)


def _generated(
    machine_type: str,
    parent: pulumi.Resource,
    cluster: ClusterArgs,
    node: NodeFacts,
    patches: Sequence[GivenPatches],
) -> pulumi.Output[str]:
    node_facts = dump(node)

    def all_patches(
        of_all: Sequence[str], of_pool: Sequence[Any], of_cluster: ClusterFacts, *known: Any
    ) -> list[str]:
        of_node = dict(zip(node_facts, known, strict=True))
        of_user = [*of_all, *patch_texts(of_pool)]
        is_worker = machine_type == "worker"
        own = own_patch(of_cluster, load(NodeFacts, of_node), of_user, is_worker=is_worker)
        return [own, *of_user]

    cluster_patches = cluster.get("config_patches", [])
    return provider_functions.generate_config(
        machine_type=machine_type,
        cluster_name=cluster["name"],
        cluster_endpoint=computed(cluster_endpoint, cluster["name"]),
        machine_secrets=cluster["machine_secrets"],
        config_contract=cluster["config_contract"],
        kubernetes_version=cluster["kubernetes_version"],
        patches=apply_all(
            all_patches, cluster_patches, list(patches), _facts(cluster), *node_facts.values()
        ),
        parent=parent,
    )


def _facts(cluster: ClusterArgs) -> pulumi.Output[Any]:
    """Gather the fields that Oxide's own documents need, without the secrets, once for a pool."""
    gathered = program_data("cluster_facts")
    if id(cluster) not in gathered:
        facts = {
            key: value for key, value in cluster.items() if key in ClusterFacts.__annotations__
        }
        known = apply_all(lambda *values: dict(zip(facts, values, strict=True)), *facts.values())
        # Holding the arguments keeps their ID unique.
        gathered[id(cluster)] = cluster, known
    output: pulumi.Output[Any] = gathered[id(cluster)][1]
    return output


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
    drift = servers.drift(node, server, private)
    if node.private_address:
        # Use the fixed addresses, so that they are known before the server exists.
        private = pulumi.Output.from_input(node.private_address)
        public = primary_ip.ip_address if primary_ip else pulumi.Output.from_input("")
    else:
        public = apply_all(
            lambda is_public, ipv4: ipv4 if is_public else "", servers.public, server.ipv4_address
        )
    return NodeInfo(
        resource_name=servers.resource_name(node),
        name=node.name,
        role=node.role,
        pool=node.pool,
        private_address=private,
        public_address=public,
        address=apply_all(lambda preferred, other: preferred or other, public, private),
        server=server,
        names=servers.reverse_dns(node, server, primary_ip, opts),
        lacks=drift,
        hetzner_labels=servers.custom_labels(node),
        server_type=servers.server_type,
        fallback_types=servers.fallback_types,
        image_id=servers.image,
        machine_configuration=config,
    )
