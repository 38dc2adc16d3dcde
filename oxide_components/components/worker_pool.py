"""
Declares the servers of a group of workers.

`WorkerPool.declare` generates each worker's machine config from `TalosSecrets`, and passes it to a
Hetzner server as `user_data` (`servers/nodes`). Each server depends on the `Roster`, which drains
and resets a worker before Pulumi deletes its server (`provider/nodes/roster`).
"""

from collections.abc import Mapping, Sequence
from typing import Any, Unpack

import pulumi

from oxide_components.cluster.hetzner.custom_labels import with_custom
from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.common.facts import naming
from oxide_components.engine.component import with_run_error
from oxide_components.engine.dependencies import waits_for
from oxide_components.engine.stack_traces import without_stack_traces
from oxide_components.settings.outputs import hetzner_labels

from .arguments.given import NO_ARGS, given_arguments
from .arguments.spec_types import WorkerPoolSettings
from .base.part import Part
from .control_plane import ControlPlane
from .servers.image_selection import image_for
from .servers.join import JoinArgs
from .servers.nodes import declare_node, machine_configuration
from .servers.server import ServerPool
from .servers.workers import PlannedPool, worker_facts, worker_patches
lazy from .base.operations import providers_of
lazy from .joined.worker_pool import declare_pool, planned_pool, pool_options


class WorkerPoolSpec(WorkerPoolSettings, total=False):
    """The arguments of a `WorkerPool`. Pass either `control_plane` or `join`."""

    control_plane: ControlPlane
    """The control plane of a composed cluster in the same program. Default: none."""
    join: pulumi.Input[JoinArgs]
    """
    The output `join` of a cluster, which can be in another stack. Such a pool cannot have
    `autoscale`. Default: none.
    """
    rdns: str | None
    """
    Only with `join`: reverse DNS name of the public IP addresses, where `{name}` is the server's
    name. Default: set by Hetzner.
    """
    skip_nodes: Sequence[str] | None
    """
    Only with `join`: names of the pool's broken nodes, to skip in config changes, upgrades and
    server type changes. Default: none.
    """


class WorkerPool(Part):
    """
    A group of workers with the same server type, labels and config patches.

        WorkerPool("worker", control_plane=plane, count=2)
        WorkerPool("batch", join=cluster.join, count=2)

    Its children are declared when `CiliumRelease` completes the cluster, or at once with `join`.

    The workers use the cluster's Talos and Kubernetes versions. A new version, config patch or
    server type is applied in place, in a rolling update. Scaling down drains and removes the
    workers with the highest numbers.
    """

    type_token = naming.TYPE_WORKER_POOL

    nodes: list[NodeInfo]
    """The workers, in index order."""
    server_ids: pulumi.Output[list[str]]
    """IDs of the servers, in index order."""

    @without_stack_traces
    def __init__(
        self,
        resource_name: str | None = None,
        /,
        args: WorkerPoolSpec = NO_ARGS,
        opts: pulumi.ResourceOptions | None = None,
        **keywords: Unpack[WorkerPoolSpec],
    ) -> None:
        """`name=` names the pool if the component's name comes first, and else the component."""
        name = resource_name or keywords.pop("name", None)
        if not name:
            raise pulumi.RunError('WorkerPool: pass a name first, as in WorkerPool("worker", ...)')
        spec = given_arguments(f"WorkerPool {name}", args, keywords)
        if "control_plane" in spec:
            plane = open_control_plane(f"WorkerPool {name}", spec)
            super().__init__(name, pulumi.ResourceOptions.merge(providers_of(plane), opts), spec)
            plane.pools.append(self)
        else:
            plan = with_run_error(planned_pool)(name, spec)
            self._register(name, pool_options(name, plan, opts))
            declare_pool(self, plan, self.declare)

    def declare(self, plan: PlannedPool, roster: pulumi.Resource) -> list[NodeInfo]:
        """
        Declare the servers in index order. For Oxide's internal use.

        Each server depends on the `Roster`. If this component did, a destroy would delete the
        workers before the control planes instead of in parallel.
        """
        # An empty pool needs no image.
        self.nodes = self._declare_servers(plan, roster) if plan.pool.size else []
        self.server_ids = pulumi.Output.all(*(node["server"].id for node in self.nodes))
        self.register_outputs({"server_ids": self.server_ids})
        return self.nodes

    def _declare_servers(self, plan: PlannedPool, roster: pulumi.Resource) -> list[NodeInfo]:
        order = pulumi.ResourceOptions(depends_on=[roster, *waits_for(plan.ordered_after)])
        options = pulumi.ResourceOptions.merge(self.options, order)
        servers = self._server_pool(plan).with_types(plan.nodes, options)
        nodes = []
        for node in plan.nodes:
            facts = worker_facts(plan.pool, node.name, plan.join.get("public", True))
            patches = worker_patches(plan.pool)
            config = machine_configuration("worker", plan.join, facts, patches, self)
            nodes.append(declare_node(servers, node, config, options))
        return nodes

    def _server_pool(self, plan: PlannedPool) -> ServerPool:
        join = plan.join
        pool = plan.pool
        return ServerPool(
            parent=self,
            cluster=join,
            labels=with_custom(hetzner_labels(pool), join.get("hetzner_labels")),
            generation=pool.generation,
            server_type=pool.server_type,
            fallback_types=pool.fallback_types,
            image=image_for(join["images"], pool.server_type, self),
            subnet_id=join["subnet_id"],
            firewall_ids=join["firewall_ids"],
            public=join.get("public", True),
            ipv6=join.get("ipv6", True),
            rdns=plan.rdns,
            is_composed=plan.is_composed,
        )


def open_control_plane(title: str, args: Mapping[str, Any]) -> ControlPlane:
    """Return the argument `control_plane`. Raises RunError if no pool can be added to it."""
    plane = args["control_plane"]
    if not isinstance(plane, ControlPlane):
        raise pulumi.RunError(f"{title}:control_plane: the argument must be a ControlPlane")
    if plane.identity:
        # Store the error, so that it also stops the cluster's `Roster`, which lacks this pool.
        plane.order_error = pulumi.RunError(
            f"{title} is declared after the CiliumRelease that completes the cluster of "
            f"{plane.title}. Declare all WorkerPools first, and then one CiliumRelease"
        )
        raise plane.order_error
    return plane
