"""Validates and declares a `WorkerPool` that has the argument `join`."""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

import pulumi

from oxide_components.common.facts.nodes import Endpoint
from oxide_components.components.base.part import Part
from oxide_components.components.guards.update_warnings import with_update_warnings
from oxide_components.components.rolling_update import declare_node_updates, deferred_configs
from oxide_components.components.servers.join import JoinArgs, separate_fields
from oxide_components.components.servers.workers import PlannedPool, worker_facts, worker_patches
from oxide_components.engine.argument_keys import missing_arguments
from oxide_components.engine.dependencies import waits_for
from oxide_components.engine.properties import cast_input, load
from oxide_components.engine.resource import in_this_stack, with_own_provider
from oxide_components.engine.scope import Scope
from oxide_components.errors import ConfigError, Problem
from oxide_components.provider.hetzner.ownership import labelled
from oxide_components.provider.nodes.inputs import ChangeInputs
from oxide_components.provider.nodes.node_info import NodeInfo
from oxide_components.provider.nodes.resources.roster import Roster
from oxide_components.provider.nodes.resources.roster_props import RosterProps
from oxide_components.provider.nodes.running_kubernetes import (
    RunningKubernetes,
    RunningKubernetesProps,
)
from oxide_components.settings.checks.worker_pools import read_pool, read_skipped
from oxide_components.settings.outputs import after_outputs

from .config_check import check_config_first
from .ignored_deletions import without_ignored_deletions
from .updates import updates_of, wanted_system

_DeclareServers = Callable[[PlannedPool], Sequence[NodeInfo]]

ONLY_WITH_JOIN: Final = {
    "join": "remove either join or control_plane",
    "rdns": "pass it to the Network",
    "skip_nodes": "pass it to the ControlPlane, in rollout",
}
"""The arguments that only a pool with `join` has, and the fix for other pools."""


def pool_options(
    name: str, plan: PlannedPool, opts: pulumi.ResourceOptions | None
) -> pulumi.ResourceOptions | None:
    if "talosconfig" in plan.join or plan.pool.size:
        opts = with_own_provider(name, opts, form="pool")
    if (uid := plan.join.get("uid")) is None:
        return opts
    return with_update_warnings(pulumi.ResourceOptions.merge(opts, labelled(lambda: uid)))


def declare_pool(pool: Part, plan: PlannedPool, declare_servers: _DeclareServers) -> None:
    """Declare the check of the machine config, the workers, and their rolling update."""
    plan = replace(plan, join=without_ignored_deletions(plan.join))
    if outputs := after_outputs(plan.pool):
        pool.wait_for(outputs)
    if plan.pool.size:
        node = worker_facts(plan.pool, plan.nodes[0].name, plan.join.get("public", True))
        check_config_first(pool, plan.join, node, worker_patches(plan.pool))
    if "talosconfig" in plan.join:
        _declare_with_updates(pool, plan, declare_servers)
        return
    pulumi.log.warn(
        f"{pool.title}: existing workers get no new Talos version, patch or server type, "
        "because `join` has no credentials; add talosconfig, kubeconfig and control_planes",
        pool,
    )
    declare_servers(plan)


def _declare_with_updates(pool: Part, plan: PlannedPool, declare_servers: _DeclareServers) -> None:
    """
    Declare the workers and their rolling update.

    The pool gets its own `Roster`, which removes the workers that are no longer desired.
    """
    join = plan.join
    scope = Scope(pool, f"{pool.pulumi_resource_name}-")
    rollout = replace(_pool_rollout(join), skip_nodes=plan.skip_nodes)
    system = wanted_system(join, join.get("held", ""))
    running = RunningKubernetes(
        scope.name("running-kubernetes"),
        RunningKubernetesProps(
            cluster_name=rollout.cluster_name,
            control_planes=rollout.control_planes,
            talosconfig=rollout.talosconfig,
            version=cast_input(join["kubernetes_version"]),
            held=cast_input(join.get("held", "")),
        ),
        pool.child_options(),
    )
    join = {**join, "kubernetes_version": running.for_new_servers}
    with deferred_configs() as configs:
        roster = Roster(
            scope.name("roster"),
            RosterProps(
                **vars(replace(rollout, kubeconfig="")),
                nodes=plan.nodes,
                subnet_id=cast_input(join["subnet_id"]),
                taken_pools=cast_input(join.get("pools", ())),
            ),
            pool.child_options(
                depends_on=configs.output.apply(lambda declared: [running, *declared])
            ),
        )
        nodes = declare_servers(replace(plan, join=join, roster=roster))
        configs.declare(nodes, rollout.cluster_name, system, scope)
    updates = updates_of(join["name"])
    finished = declare_node_updates(
        # The first list is for control planes, and a pool has none.
        [[], nodes],
        rollout,
        roster,
        system,
        after=waits_for(updates.control_planes) if updates.control_planes else [],
        scope=scope,
        leaves_with=(plan.nodes, in_this_stack(join.get("identity", ""))),
    )
    updates.pools.extend(finished)


def _pool_rollout(join: JoinArgs) -> ChangeInputs:
    limits: dict[str, Any] = {
        key: cast_input(join[key])
        for key in ("drain_timeout", "node_timeout", "wait_for")
        if key in join
    }
    control_planes: Any = join["control_planes"]
    is_output = isinstance(control_planes, pulumi.Output)
    return ChangeInputs(
        cluster_name=cast_input(join["name"]),
        control_planes=control_planes
        if is_output
        else [load(Endpoint, endpoint) for endpoint in control_planes],
        kubeconfig=cast_input(join["kubeconfig"]),
        talosconfig=cast_input(join["talosconfig"]),
        **limits,
    )


def planned_pool(name: str, args: Mapping[str, Any]) -> PlannedPool:
    """
    Validate the arguments of a standalone `WorkerPool`, and return the pool to declare. Raises
    ConfigError with all problems.
    """
    title = f"WorkerPool {name}"
    problems = [problem.text(title) for problem in _join_problems(args.get("join"))]
    settings = {key: value for key, value in args.items() if key not in ONLY_WITH_JOIN}
    # If `join` is invalid, use a placeholder, so that the pool's other arguments are still
    # validated.
    join: Any = {"public": False} if problems else separate_fields(title, args["join"])
    try:
        pool = read_pool(name, settings, join)
        skipped = read_skipped(name, args.get("skip_nodes"), pool, join.get("name"))
    except ConfigError as error:
        problems += error.problems
    if problems:
        raise ConfigError(problems)
    return PlannedPool(join=join, pool=pool, rdns=args.get("rdns"), skip_nodes=skipped)


def _join_problems(join: object) -> Iterator[Problem]:
    if isinstance(join, Mapping):
        yield from missing_arguments(join, JoinArgs, prefix="join.")
        if "talosconfig" in join:
            for key in ("control_planes", "kubeconfig"):
                if key not in join:
                    yield Problem(f"join.{key}", "the argument", "is missing", "set it")
    elif not isinstance(join, pulumi.Output | Awaitable):
        reason = "is missing" if join is None else "is not a mapping or an output"
        fix = "pass the `join` of a cluster, or a ControlPlane as control_plane"
        yield Problem("join", "the argument", reason, fix)
