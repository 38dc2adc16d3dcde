"""
The `WorkerPool` component. It can be declared in the same program as its cluster, or in another
program.
"""

from collections.abc import Awaitable, Iterator, Mapping, Sequence
from typing import Any, Final

import pulumi

from oxide_components.common.facts import naming
from oxide_components.components.parts.standalone_check import after_config_check
from oxide_components.components.servers.join import JoinArgs, separate_fields
from oxide_components.components.servers.workers import (
    PlannedPool,
    declare_workers,
    worker_facts,
    worker_patches,
)
from oxide_components.engine.argument_keys import missing_arguments, require_mapping
from oxide_components.engine.component import with_run_error
from oxide_components.engine.resource import with_own_provider
from oxide_components.errors import ConfigError, Problem
from oxide_components.provider.hetzner.ownership import labelled
from oxide_components.provider.nodes.node_info import NodeInfo
from oxide_components.settings.checks.worker_pools import read_pool, read_skipped
from oxide_components.settings.outputs import after_outputs

from .control_plane import ControlPlane
from .parts import standalone
from .parts.operations import providers_of
from .parts.part import Part
from .parts.spec_types import WorkerPoolSettings
from .parts.typed_arguments import TaintDict
from .parts.update_warnings import with_update_warnings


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


WorkerPoolArgs = WorkerPoolSpec
TaintArgs = TaintDict

ONLY_WITH_JOIN: Final = {
    "join": "remove either join or control_plane",
    "rdns": "pass it to the Network",
    "skip_nodes": "pass it to the ControlPlane, in rollout",
}
"""The arguments that only a pool with `join` has, and the fix for other pools."""


class WorkerPool(Part):
    """
    A group of workers with the same server type, labels and config patches.

        WorkerPool("worker", {"control_plane": plane, "count": 2})
        WorkerPool("batch", {"join": cluster.join, "count": 2})

    The workers use the cluster's Talos and Kubernetes versions. A new version, config patch or
    server type is applied in place, in a rolling update. No server is replaced. When you scale
    down, the workers with the highest numbers are drained and removed.
    """

    nodes: list[NodeInfo]
    """The workers, in index order."""
    server_ids: pulumi.Output[list[str]]
    """IDs of the servers, in index order."""

    def __init__(
        self,
        name: str,
        args: WorkerPoolSpec,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        require_mapping(f"WorkerPool {name}", args)
        if "control_plane" in args:
            plane = open_control_plane(f"WorkerPool {name}", args)
            opts = pulumi.ResourceOptions.merge(providers_of(plane), opts)
            super().__init__(naming.TYPE_WORKER_POOL, name, opts, args)
            plane.pools.append(self)
            return
        plan = with_run_error(_planned)(name, args)
        if "talosconfig" in plan.join or plan.pool.size:
            opts = with_own_provider(name, opts, form="pool")
        if (uid := plan.join.get("uid")) is not None:
            opts = pulumi.ResourceOptions.merge(opts, labelled(lambda: uid))
            opts = with_update_warnings(opts)
        super().__init__(naming.TYPE_WORKER_POOL, name, opts)
        self._declare_standalone(plan)

    def _declare_standalone(self, plan: PlannedPool) -> None:
        """
        Declare the workers of a pool that has the argument `join`, and validate their machine
        config.

        If `join` contains credentials, the pool also gets its own rolling update. Otherwise a
        warning is logged.
        """
        join, pool = plan.join, plan.pool
        if outputs := after_outputs(pool):
            after = pulumi.ResourceOptions(depends_on=outputs)
            self._options = pulumi.ResourceOptions.merge(self.options, after)
        if pool.size:
            node = worker_facts(pool, plan.nodes[0].name, join.get("public", True))
            self._options = after_config_check(self, self.options, join, node, worker_patches(pool))
        if "talosconfig" in join:
            self._finish(standalone.declare_pool(plan, self, self.options))
            return
        pulumi.log.warn(
            f"{self.title}: existing workers get no new Talos version, patch or server type, "
            "because `join` has no credentials; add talosconfig, kubeconfig and control_planes",
            self,
        )
        self.declare(plan)

    def declare(self, plan: PlannedPool) -> None:
        """Declare the servers. For Oxide's internal use."""
        self._finish(declare_workers(self.pulumi_resource_name, plan, self, self.options))

    def _finish(self, nodes: list[NodeInfo]) -> None:
        self.nodes = nodes
        self.server_ids = pulumi.Output.all(*(node["server"].id for node in nodes))
        self.register_outputs({"server_ids": self.server_ids})


def open_control_plane(title: str, args: Mapping[str, Any]) -> ControlPlane:
    """
    Return the `ControlPlane` in the argument `control_plane`, and check that workers can still be
    added to it.

    Raises RunError if the argument has another type, or if the `ControlPlane` was created from IDs
    and credentials instead of other components. Also raises if the cluster's `CiliumRelease`, which
    must come last, has already been declared.
    """
    plane = args["control_plane"]
    if not isinstance(plane, ControlPlane) or plane.spec is None:
        raise pulumi.RunError(
            f"{title}:control_plane: the argument must be a ControlPlane that was declared with "
            "the arguments network, firewall, image and secrets"
        )
    if plane.identity:
        # Store the error, so that it stops the whole update. The cluster's `Roster` resource was
        # declared without this pool's workers, and would remove them if they exist.
        plane.order_error = pulumi.RunError(
            f"{title} is declared after the CiliumRelease that completes the cluster of "
            f"{plane.title}. Declare all WorkerPools first, and then one CiliumRelease"
        )
        raise plane.order_error
    return plane


def _planned(name: str, args: Mapping[str, Any]) -> PlannedPool:
    """
    Validate the arguments of a standalone `WorkerPool`, and return the pool to declare. Raises
    ConfigError with all problems.
    """
    title = f"WorkerPool {name}"
    problems = [one.text(title) for one in _join_problems(args.get("join"))]
    own = {key: value for key, value in args.items() if key not in ONLY_WITH_JOIN}
    # If `join` is invalid, use a placeholder, so that the pool's other arguments are still
    # validated.
    join: Any = {"public": False} if problems else separate_fields(title, args["join"])
    try:
        pool = read_pool(name, own, join)
        skipped = read_skipped(name, args.get("skip_nodes"), pool, join.get("name"))
    except ConfigError as error:
        problems += error.problems
    if problems:
        raise ConfigError(problems)
    return PlannedPool(join=join, pool=pool, rdns=args.get("rdns"), skip_nodes=skipped)


def _join_problems(join: object) -> Iterator[Problem]:
    if isinstance(join, Mapping):
        yield from missing_arguments(join, JoinArgs, prefix="join.")
        for key in ("control_planes", "kubeconfig") if "talosconfig" in join else ():
            if key not in join:
                yield Problem(f"join.{key}", "the argument", "is missing", "set it")
    elif not isinstance(join, pulumi.Output | Awaitable):
        reason = "is missing" if join is None else "is not a mapping or an output"
        fix = "pass the `join` of a cluster, or a ControlPlane as control_plane"
        yield Problem("join", "the argument", reason, fix)
