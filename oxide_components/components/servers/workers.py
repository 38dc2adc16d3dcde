"""Declare the servers of a worker pool."""

from collections.abc import Sequence
from dataclasses import dataclass

import pulumi

from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.engine.component import computed
from oxide_components.engine.dependencies import waits_for
from oxide_components.engine.properties import cast_input
from oxide_components.provider.hetzner.custom_labels import with_custom
from oxide_components.provider.machine_config.documents import NodeFacts
from oxide_components.provider.nodes.node_info import NodeInfo
from oxide_components.settings.outputs import hetzner_labels, input_of
from oxide_components.settings.schema.settings import WorkerPoolConfig

from .cluster_args import declare_node, machine_configuration
from .given_patches import GivenPatches, patch_entries
from .image_selection import image_for
from .join import JoinArgs
from .server import ServerPool


def worker_facts(
    pool: WorkerPoolConfig, server_name: pulumi.Input[str], public: pulumi.Input[bool]
) -> NodeFacts:
    """Return the node-specific values of a worker's machine config, which may be outputs."""
    return NodeFacts(
        name=cast_input(server_name),
        pool=pool.name,
        public=cast_input(public),
        labels=cast_input(input_of(pool, lambda own: own.labels)),
        annotations=cast_input(input_of(pool, lambda own: own.annotations)),
        taints=[vars(taint) for taint in pool.taints],
    )


def worker_patches(pool: WorkerPoolConfig) -> list[GivenPatches]:
    return patch_entries(input_of(pool, lambda own: own.config_patches))


def worker_configuration(
    join: JoinArgs, pool: WorkerPoolConfig, server_name: pulumi.Input[str], parent: pulumi.Resource
) -> pulumi.Output[str]:
    """Return a worker's secret machine config. `server_name` is empty for an autoscaled pool."""
    node = worker_facts(pool, server_name, join.get("public", True))
    return machine_configuration("worker", join, node, worker_patches(pool), parent)


@dataclass(frozen=True, kw_only=True)
class PlannedPool:
    """A validated worker pool, and the cluster that it joins."""

    join: JoinArgs
    pool: WorkerPoolConfig
    rdns: str | None = None
    """Reverse DNS name of public IPs, where {name} is the server name. None keeps Hetzner's."""
    roster: pulumi.Resource | None = None
    """
    The `Roster`, on which each server depends.

    If the pool component depended on it, a destroy would delete the workers before the control
    planes instead of in parallel.
    """
    ordered_after: Sequence[pulumi.Resource] = ()
    """Servers that are created first, so that they get priority if capacity or quota runs out."""
    skip_nodes: Sequence[str] = ()
    """For a pool with its own rolling update: the nodes that this update skips."""
    is_composed: bool = False
    """Whether the pool was declared with `control_plane`, as part of a composed cluster."""

    @property
    def nodes(self) -> list[PlannedNode]:
        """The pool's desired workers, in index order."""
        return planned_workers(self.join["name"], self.pool, self.join["location"])


def planned_workers(
    cluster: pulumi.Input[str], pool: WorkerPoolConfig, location: pulumi.Input[str] = ""
) -> list[PlannedNode]:
    """Return a pool's desired workers. `location` is used if the pool does not set its own."""
    return [
        PlannedNode(
            name=cast_input(
                computed(naming.server_name, cluster, pool.name, index, pool.generation)
            ),
            role=naming.ROLE_WORKER,
            pool=pool.name,
            index=index,
            location=pool.location or cast_input(location),
        )
        for index in pool.numbers
    ]


def declare_workers(
    name: str, plan: PlannedPool, parent: pulumi.Resource, opts: pulumi.ResourceOptions | None
) -> list[NodeInfo]:
    """Declare a pool's servers in index order. `name` and `opts` are those of `parent`."""
    join, pool = plan.join, plan.pool
    if not pool.size:
        # Return early, so that an empty pool needs no image.
        return []
    servers = ServerPool(
        name=name,
        parent=parent,
        opts=opts,
        cluster=join["name"],
        uid=join.get("uid"),
        labels=with_custom(hetzner_labels(pool), join.get("hetzner_labels")),
        ssh_key_id=join.get("ssh_key_id"),
        spreads=join.get("placement_groups"),
        generation=pool.generation,
        server_type=pool.server_type,
        fallback_types=pool.fallback_types,
        image=image_for(join["images"], pool.server_type),
        subnet_id=join["subnet_id"],
        firewall_ids=join["firewall_ids"],
        public=join.get("public", True),
        ipv6=join.get("ipv6", True),
        rdns=plan.rdns,
        is_composed=plan.is_composed,
    )
    first = [*([plan.roster] if plan.roster else []), *waits_for(plan.ordered_after)]
    ready = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(depends_on=first))
    servers = servers.with_types(plan.nodes, ready)
    return [
        declare_node(servers, node, worker_configuration(join, pool, node.name, parent), ready)
        for node in plan.nodes
    ]
