"""Servers that join a cluster as workers."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NotRequired, TypedDict

import pulumi

from oxide_components.engine.component import computed
from oxide_components.engine.dependencies import waits_for
from oxide_components.engine.properties import later
from oxide_components.facts import naming
from oxide_components.facts.nodes import PlannedNode
from oxide_components.hetzner.images import image_for
from oxide_components.hetzner.server import ServerPool
from oxide_components.settings.schema.settings import WorkerPoolConfig
from oxide_components.talos.machine_config import NodeFacts

from .cluster_args import declare_node, machine_configuration
from .join import JoinArgs
from .node_info import NodeInfo


class TaintArgs(TypedDict):
    """One Kubernetes node taint."""

    key: str
    """Key of the taint."""
    value: NotRequired[str]
    """Value of the taint. Default: none."""
    effect: str
    """NoSchedule, PreferNoSchedule or NoExecute."""


class WorkerPoolArgs(TypedDict):
    """The cluster, and what an entry of `workerPools` has, with names in snake_case."""

    join: pulumi.Input[JoinArgs]
    """The cluster that the workers join, as `Cluster.join` gives it."""
    count: int
    """Number of workers; 0 keeps an empty pool."""
    without: NotRequired[Sequence[int]]
    """Numbers of the workers to remove: count 3 with [2] keeps workers 1 and 3. Default: none."""
    server_type: NotRequired[str]
    """Hetzner server type of new workers. Default: cx33."""
    fallback_server_types: NotRequired[Sequence[str]]
    """Server types that a new worker takes, in this order, if `server_type` is sold out. Default: none."""
    name: NotRequired[str]
    """Name of the pool, unique in the cluster: part of server names and the node label oxide/pool. Default: the component's."""
    location: NotRequired[str]
    """Hetzner location. Default: that of the control planes."""
    rdns: NotRequired[str | None]
    """DNS name of public addresses, with {name} for the server's name. Default: Hetzner's."""
    labels: NotRequired[Mapping[str, str]]
    """Kubernetes node labels. Default: none."""
    annotations: NotRequired[Mapping[str, str]]
    """Kubernetes node annotations. Default: none."""
    taints: NotRequired[Sequence[TaintArgs]]
    """Kubernetes taints of the nodes. Default: none."""
    config_patches: NotRequired[Sequence[str]]
    """Strategic merge patches for this pool, as YAML. Default: none."""
    generation: NotRequired[int]
    """A higher number replaces the servers of the pool with new ones. Default: 1."""


def worker_facts(
    pool: WorkerPoolConfig, server_name: pulumi.Input[str], public: pulumi.Input[bool]
) -> NodeFacts:
    """What the machine config of one worker has of its pool. It may hold outputs."""
    return NodeFacts(
        name=later(server_name),
        pool=pool.name,
        public=later(public),
        labels=pool.labels,
        annotations=pool.annotations,
        taints=[vars(taint) for taint in pool.taints],
    )


def worker_configuration(
    join: JoinArgs, pool: WorkerPoolConfig, server_name: pulumi.Input[str], parent: pulumi.Resource
) -> pulumi.Output[str]:
    """Machine config of a worker (secret). An empty name is for all servers of an autoscaled pool."""
    node = worker_facts(pool, server_name, join.get("public", True))
    return machine_configuration("worker", join, node, pool.config_patches, parent)


@dataclass(frozen=True, kw_only=True)
class PlannedPool:
    """A pool whose settings are checked, and the cluster that it joins."""

    join: JoinArgs
    """The fields may be outputs."""
    pool: WorkerPoolConfig
    rdns: str | None = None
    """DNS name of public addresses, with {name} for the server's name. None for Hetzner's own."""
    roster: pulumi.Resource | None = None
    """
    What the servers wait for. If the whole pool waited, a destroy would delete its servers before those of the control planes instead of
    all at once: the engine goes by how many resources stand behind one another.
    """
    ordered_after: Sequence[pulumi.Resource] = ()
    """Servers that get stock and room in the project before those of this pool do."""

    @property
    def nodes(self) -> list[PlannedNode]:
        """The workers, in index order: what the roster lists, and what gets a server."""
        cluster, pool = self.join["name"], self.pool
        return [
            PlannedNode(
                name=later(
                    computed(naming.server_name, cluster, pool.name, index, pool.generation)
                ),
                role=naming.ROLE_WORKER,
                pool=pool.name,
                index=index,
                location=pool.location or later(self.join["location"]),
            )
            for index in pool.numbers
        ]


def declare_workers(
    name: str, plan: PlannedPool, parent: pulumi.Resource, opts: pulumi.ResourceOptions | None
) -> list[NodeInfo]:
    """Declare the servers of a pool, in index order. `name` and `opts` are those of `parent`, the pool's component."""
    join, pool = plan.join, plan.pool
    if not pool.size:
        # It needs no image either.
        return []
    servers = ServerPool(
        name=name,
        parent=parent,
        opts=opts,
        cluster=join["name"],
        uid=join.get("uid"),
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
    )
    first = [*([plan.roster] if plan.roster else []), *waits_for(plan.ordered_after)]
    ready = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(depends_on=first))
    servers = servers.with_types(plan.nodes, ready)
    return [
        declare_node(servers, node, worker_configuration(join, pool, node.name, parent), ready)
        for node in plan.nodes
    ]
