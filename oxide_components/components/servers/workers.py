"""The desired workers of a pool, and the pool-specific parts of their machine configs."""

from collections.abc import Sequence
from dataclasses import dataclass

import pulumi

from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.components.machine_config.documents import NodeFacts
from oxide_components.components.machine_config.given_patches import GivenPatches, patch_entries
from oxide_components.engine.component import computed
from oxide_components.engine.properties import cast_input
from oxide_components.settings.outputs import input_of
from oxide_components.settings.schema.settings import WorkerPoolConfig

from .join import WorkerArgs


def worker_facts(
    pool: WorkerPoolConfig, server_name: pulumi.Input[str], public: pulumi.Input[bool]
) -> NodeFacts:
    """Return the node-specific values of a worker's machine config, which may be outputs."""
    return NodeFacts(
        name=cast_input(server_name),
        pool=pool.name,
        public=cast_input(public),
        labels=cast_input(input_of(pool, lambda resolved: resolved.labels)),
        annotations=cast_input(input_of(pool, lambda resolved: resolved.annotations)),
        taints=[vars(taint) for taint in pool.taints],
    )


def worker_patches(pool: WorkerPoolConfig) -> list[GivenPatches]:
    return patch_entries(input_of(pool, lambda resolved: resolved.config_patches))


@dataclass(frozen=True, kw_only=True)
class PlannedPool:
    """A validated worker pool, and the cluster that it joins."""

    join: WorkerArgs
    pool: WorkerPoolConfig
    rdns: str | None = None
    """Reverse DNS name of public IPs, where {name} is the server name. None keeps Hetzner's."""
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


def pool_taints(pools: Sequence[WorkerPoolConfig]) -> dict[str, list[dict[str, str]]] | None:
    """Return the value for `RosterProps.pool_taints`."""
    return {pool.name: [*map(vars, pool.taints)] for pool in pools if pool.taints} or None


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
