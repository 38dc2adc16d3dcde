"""Validates and declares a `WorkerPool` that has the argument `join`."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, cast

import pulumi

from oxide_components.cluster.hetzner.ownership import labelled
from oxide_components.cluster.nodes.inputs import ChangeInputs, WantedSystem
from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.cluster.nodes.roster_props import RosterProps
from oxide_components.cluster.nodes.running_kubernetes import RunningKubernetesProps
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.components.base.part import Part
from oxide_components.components.guards.update_warnings import with_update_warnings
from oxide_components.components.rolling_update import declare_node_updates, deferred_configs
from oxide_components.components.servers.join import JoinArgs, join_problem, separate_fields
from oxide_components.components.servers.workers import (
    PlannedPool,
    pool_taints,
    worker_facts,
    worker_patches,
)
from oxide_components.engine.properties import cast_input, load
from oxide_components.engine.resource import in_this_stack, with_own_provider
from oxide_components.engine.scope import Scope
from oxide_components.errors import ConfigError
from oxide_components.provider.nodes.roster import Roster
from oxide_components.provider.nodes.running_kubernetes import RunningKubernetes
from oxide_components.settings.checks.worker_pools import read_pool, read_skipped
from oxide_components.settings.outputs import after_outputs

from .config_check import check_config_first
from .updates import record_ends

type _DeclareServers = Callable[[PlannedPool, Roster], Sequence[NodeInfo]]

ONLY_WITH_JOIN: Final = {
    "join": "remove either join or control_plane",
    "rdns": "pass it to the Network",
    "skip_nodes": "pass it to the ControlPlane, in rollout",
}
"""The arguments that only a pool with `join` has, and the fix for other pools."""


def pool_options(
    name: str, plan: PlannedPool, opts: pulumi.ResourceOptions | None
) -> pulumi.ResourceOptions | None:
    opts = with_own_provider(name, opts, form="pool")
    if (uid := plan.join.get("uid")) is None:
        return opts
    return with_update_warnings(pulumi.ResourceOptions.merge(opts, labelled(lambda: uid)))


def declare_pool(pool: Part, plan: PlannedPool, declare_servers: _DeclareServers) -> None:
    """Declare the check of the machine config, the workers, and their rolling update."""
    if outputs := after_outputs(plan.pool):
        pool.wait_for(outputs)
    if plan.pool.size:
        node = worker_facts(plan.pool, plan.nodes[0].name, plan.join.get("public", True))
        check_config_first(pool, plan.join, node, worker_patches(plan.pool))
    _declare_with_updates(pool, plan, declare_servers)


def _declare_with_updates(pool: Part, plan: PlannedPool, declare_servers: _DeclareServers) -> None:
    """
    Declare the workers and their rolling update.

    The pool gets its own `Roster`, which removes the workers that are no longer desired.
    """
    join = cast(JoinArgs, plan.join)
    scope = Scope(pool, f"{pool.pulumi_resource_name}-")
    rollout = replace(_pool_rollout(join), skip_nodes=plan.skip_nodes)
    system = _wanted_system(join)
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
                pool_taints=pool_taints([plan.pool]),
                subnet_id=cast_input(join["subnet_id"]),
                taken_pools=cast_input(join.get("pools", ())),
            ),
            pool.child_options(
                depends_on=configs.output.apply(lambda declared: [running, *declared])
            ),
        )
        nodes = declare_servers(replace(plan, join=join), roster)
        configs.declare(nodes, rollout.cluster_name, system, scope)
    finished = declare_node_updates(
        # The first list is for control planes, and a pool has none.
        [[], nodes],
        rollout,
        roster,
        system,
        after=[],
        scope=scope,
        leaves_with=(plan.nodes, in_this_stack(join["identity"])),
    )
    record_ends(join["name"], finished)


def _wanted_system(join: JoinArgs) -> WantedSystem:
    return WantedSystem(
        talos_version=cast_input(join["talos_version"]),
        schematic_id=join["schematic_id"],
        schematic_source=join.get("schematic_source", ()),
        pins_schematic=join.get("pins_schematic", False),
        talos_is_chosen=True,
        held=lambda _: cast_input(join.get("held", "")),
    )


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
    Validate the arguments of a `WorkerPool` with `join`, and return the pool to declare. Raises
    ConfigError with all problems.
    """
    title = f"WorkerPool {name}"
    given: Any = args.get("join")
    # An Output is checked once it has resolved.
    problem = None if isinstance(given, pulumi.Output | Awaitable) else join_problem(given)
    problems = [problem.text(title)] if problem else []
    settings = {key: value for key, value in args.items() if key not in ONLY_WITH_JOIN}
    # If `join` is invalid, use a placeholder, so that the pool's other arguments are still
    # validated.
    join: Any = {} if problem else separate_fields(title, given)
    try:
        pool = read_pool(name, settings)
        skipped = read_skipped(name, args.get("skip_nodes"), pool, join.get("name"))
    except ConfigError as error:
        problems += error.problems
    if problems:
        raise ConfigError(problems)
    return PlannedPool(join=join, pool=pool, rdns=args.get("rdns"), skip_nodes=skipped)
