"""
Declares the rolling updates of standalone components: a `ControlPlane` with `ControlPlaneArgs`, and
a `WorkerPool` with the argument `join`.

Each such component updates its own nodes, and has its own `Roster` resource to remove unwanted
nodes. Components in the same program find each other by the cluster's name. The control planes are
therefore still updated first, then the workers, and then the Kubernetes version.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import pulumi

from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.components.servers.cluster_args import ClusterArgs
from oxide_components.components.servers.join import JoinArgs
from oxide_components.components.servers.workers import PlannedPool, declare_workers
from oxide_components.engine.component import child_options
from oxide_components.engine.dependencies import waits_for
from oxide_components.engine.program_data import program_data
from oxide_components.engine.program_end import at_program_end
from oxide_components.engine.properties import cast_input, load
from oxide_components.engine.resource import in_this_stack
from oxide_components.engine.scope import Scope
from oxide_components.provider.nodes.actions.cluster_node import DRAIN_TIMEOUT
from oxide_components.provider.nodes.inputs import ChangeInputs, WantedSystem
from oxide_components.provider.nodes.node_info import NodeInfo
from oxide_components.provider.nodes.resources.roster import Roster
from oxide_components.provider.nodes.resources.roster_props import RosterProps
from oxide_components.provider.nodes.running_kubernetes import (
    RunningKubernetes,
    RunningKubernetesProps,
)
from oxide_components.settings.schema.settings import BackupSettings
from oxide_components.settings.schema.wait_conditions import WaitCondition

from .control_plane_args import ControlPlaneArgs
from .order import deferred_configs, kubernetes_upgrade, nodes_as_wanted


@dataclass
class _Updates:
    """
    The final resources of the rolling updates of one cluster's standalone components. Later updates
    wait for them.
    """

    control_planes: list[pulumi.Resource] = field(default_factory=list)
    pools: list[pulumi.Resource] = field(default_factory=list)


def _updates_of(cluster_name: pulumi.Input[str]) -> _Updates:
    if not isinstance(cluster_name, str):
        return _Updates()
    updates: _Updates = program_data("updates").setdefault(cluster_name, _Updates())
    return updates


def ends_of_pools(cluster_name: str) -> pulumi.Output[Sequence[pulumi.Resource]]:
    """
    Return the final resource of the rolling update of each standalone `WorkerPool` of a cluster.

    The output resolves when the program has ended, so it includes pools that are declared after
    this call.
    """
    updates = _updates_of(cluster_name)
    return at_program_end(lambda: updates.pools)


def wanted_system(cluster: ClusterArgs, held: pulumi.Input[str] = "") -> WantedSystem:
    """
    Return the desired Talos version and Image Factory schematic from `cluster`. `held` is the name
    of the setting that pauses the upgrade, or "" if it is not paused.
    """
    return WantedSystem(
        talos_version=cast_input(cluster["talos_version"]),
        schematic_id=cluster["schematic_id"],
        talos_is_chosen=True,
        held=lambda _: cast_input(held),
    )


def control_plane_rollout(args: ControlPlaneArgs) -> ChangeInputs:
    """Rollout settings that `ControlPlaneArgs` does not have keep their defaults."""
    name = args["cluster"]["name"]
    return ChangeInputs(
        cluster_name=name,
        drain_timeout=args.get("drain_timeout", DRAIN_TIMEOUT),
        wait_for=[load(WaitCondition, one) for one in args.get("wait_for", ())],
        load_balancer=naming.api_load_balancer_name(name) if args.get("load_balancer") else "",
        etcd_snapshot_directory=BackupSettings.directory,
    )


def update_control_planes(
    cluster: ClusterArgs,
    nodes: Sequence[NodeInfo],
    rollout: ChangeInputs,
    roster: Roster,
    *,
    after: Sequence[pulumi.Input[pulumi.Resource]],
    scope: Scope,
) -> None:
    """Declare the rolling update of the control planes, and the Kubernetes upgrade."""
    system = wanted_system(cluster)
    finished = nodes_as_wanted([nodes], rollout, roster, system, after=after, scope=scope)
    _updates_of(cluster["name"]).control_planes.extend(finished)
    version = cast_input(cluster["kubernetes_version"])
    all_nodes = ends_of_pools(cluster["name"]).apply(lambda pools: [*finished, *pools])
    kubernetes_upgrade(
        rollout,
        replace(system, kubernetes_version=version, kubernetes_is_chosen=True),
        after=all_nodes,
        scope=scope,
    )


def declare_pool(
    plan: PlannedPool, pool: pulumi.Resource, opts: pulumi.ResourceOptions | None
) -> list[NodeInfo]:
    """
    Declare the workers of a standalone pool and their rolling update, and return the workers.

    This also declares the pool's own `Roster` resource, which removes workers that are no longer
    desired.
    """
    name, join = pool.pulumi_resource_name, plan.join
    scope = Scope(pool, f"{name}-")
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
        child_options(pool, opts),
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
            child_options(pool, opts, depends_on=configs.output.apply(lambda own: [running, *own])),
        )
        nodes = declare_workers(name, replace(plan, join=join, roster=roster), pool, opts)
        configs.declare(nodes, rollout.cluster_name, system, scope)
    updates = _updates_of(join["name"])
    finished = nodes_as_wanted(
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
    return nodes


def _pool_rollout(join: JoinArgs) -> ChangeInputs:
    limits: dict[str, Any] = {
        key: cast_input(join[key])
        for key in ("drain_timeout", "node_timeout", "wait_for")
        if key in join
    }
    given: Any = join["control_planes"]
    is_output = isinstance(given, pulumi.Output)
    return ChangeInputs(
        cluster_name=cast_input(join["name"]),
        control_planes=given if is_output else [load(Endpoint, one) for one in given],
        kubeconfig=cast_input(join["kubeconfig"]),
        talosconfig=cast_input(join["talosconfig"]),
        **limits,
    )
