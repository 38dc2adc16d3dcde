"""A pool of workers: in the program of its cluster, or in another one."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any
from weakref import WeakKeyDictionary

import pulumi
from pulumi.runtime import get_root_resource

from oxide_components.engine.component import child_options, with_run_error
from oxide_components.engine.properties import later, load
from oxide_components.engine.resource import in_this_stack, with_own_provider
from oxide_components.engine.scope import Scope
from oxide_components.facts import naming
from oxide_components.facts.nodes import Endpoint
from oxide_components.hetzner.ownership import labelled
from oxide_components.nodes.config_check import after_config_check
from oxide_components.nodes.join import JoinArgs, separate_fields
from oxide_components.nodes.node_info import NodeInfo
from oxide_components.nodes.roster import Roster, RosterProps
from oxide_components.nodes.running_kubernetes import RunningKubernetes, RunningKubernetesProps
from oxide_components.nodes.workers import (
    PlannedPool,
    WorkerPoolArgs,
    declare_workers,
    worker_facts,
)
from oxide_components.rollout.inputs import ChangeInputs, WantedSystem
from oxide_components.rollout.order import broken_nodes_first, deferred_repairs, nodes_as_wanted
from oxide_components.settings.checks.worker_pools import read_pool


class WorkerPool(pulumi.ComponentResource):
    """
    Workers that are alike.

        WorkerPool("batch", {"join": cluster.join, "count": 2, "server_type": "cx33"})

    They follow the cluster's versions, take changes one after another, and leave before their servers go. Indices are stable and the
    highest goes first. A changed version, patch or server type never replaces a server.
    """

    nodes: list[NodeInfo]
    """The workers, in index order."""
    server_ids: pulumi.Output[list[str]]
    """Ids of the servers, in index order."""

    def __init__(
        self,
        name: str,
        args: WorkerPoolArgs | PlannedPool,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        plan = args if isinstance(args, PlannedPool) else _planned(name, args)
        # The pools of `Cluster` get no credentials, because it looks after all of its nodes together.
        is_beside_cluster = "talosconfig" in plan.join
        # `Cluster` validates the machine configs of its own pools.
        needs_check = not isinstance(args, PlannedPool) and plan.pool.size > 0
        if is_beside_cluster or needs_check:
            opts = with_own_provider(name, opts)
        uid = plan.join.get("uid")
        own = pulumi.ResourceOptions.merge(opts, None if uid is None else labelled(lambda: uid))
        super().__init__(naming.TYPE_WORKER_POOL, name, {}, own)
        if needs_check:
            node = worker_facts(plan.pool, plan.nodes[0].name, plan.join.get("public", True))
            opts = after_config_check(self, opts, plan.join, node, plan.pool.config_patches)
        if is_beside_cluster:
            self.nodes = self._declare_beside_cluster(name, plan, opts)
        else:
            self.nodes = declare_workers(name, plan, self, opts)
        self.server_ids = pulumi.Output.all(*(node["server"].id for node in self.nodes))
        self.register_outputs({"server_ids": self.server_ids})

    def _declare_beside_cluster(
        self, name: str, plan: PlannedPool, opts: pulumi.ResourceOptions | None
    ) -> list[NodeInfo]:
        """Declare the workers, how they come, change and leave."""
        scope, join = Scope(self, f"{name}-"), plan.join
        limits: dict[str, Any] = {
            key: later(join[key])
            for key in ("drain_timeout", "node_timeout", "wait_for")
            if key in join
        }
        rollout = ChangeInputs(
            cluster_name=later(join["name"]),
            control_planes=_endpoints(join),
            kubeconfig=later(join["kubeconfig"]),
            talosconfig=later(join["talosconfig"]),
            **limits,
        )
        running = RunningKubernetes(
            scope.name("running-kubernetes"),
            RunningKubernetesProps(
                cluster_name=rollout.cluster_name,
                control_planes=rollout.control_planes,
                talosconfig=rollout.talosconfig,
                version=later(join["kubernetes_version"]),
                held=later(join.get("held", "")),
            ),
            child_options(self, opts),
        )
        join = {**join, "kubernetes_version": running.for_new_servers}
        system = WantedSystem(
            talos_version=later(join["talos_version"]),
            schematic_id=join["schematic_id"],
            # Whatever its cluster runs is meant for these workers, too.
            talos_is_chosen=True,
            held=lambda _: later(join.get("held", "")),
        )
        with deferred_repairs() as repairs:
            roster = Roster(
                scope.name("roster"),
                RosterProps(
                    cluster_name=rollout.cluster_name,
                    nodes=plan.nodes,
                    control_planes=rollout.control_planes,
                    talosconfig=rollout.talosconfig,
                    drain_timeout=rollout.drain_timeout,
                    wait_for=rollout.wait_for,
                    subnet_id=later(join["subnet_id"]),
                    taken_pools=later(join.get("pools", ())),
                ),
                child_options(self, opts, depends_on=[running, repairs.output]),
            )
            nodes = declare_workers(name, replace(plan, join=join, roster=roster), self, opts)
            repairs.declared = broken_nodes_first(
                nodes, rollout, system, after=running, scope=scope
            )
        finished = nodes_as_wanted(
            # No control planes.
            [[], nodes],
            rollout,
            roster,
            system,
            after=[],
            scope=scope,
            leaves_with=(plan.nodes, in_this_stack(join["identity"])),
        )
        if isinstance(join["name"], str):
            _ends(join["name"]).extend(finished)
        return nodes


_pools: WeakKeyDictionary[pulumi.Resource, dict[str, list[pulumi.Resource]]] = WeakKeyDictionary()
"""What finishes the pools beside each cluster, by the program's stack and the cluster's name."""


def _ends(cluster_name: str) -> list[pulumi.Resource]:
    stack = get_root_resource()
    return _pools.setdefault(stack, {}).setdefault(cluster_name, []) if stack else []


def ends_of_pools(cluster_name: str) -> pulumi.Output[Sequence[pulumi.Resource]]:
    """What finishes the pools that the program declares beside a cluster, also after this call."""

    async def all_declared() -> Any:
        # Pulumi lets nothing run before the program has declared everything.
        return _ends(cluster_name)

    return pulumi.Output.from_input(all_declared())


def _planned(name: str, args: WorkerPoolArgs) -> PlannedPool:
    join = separate_fields(args["join"])
    own = {key: value for key, value in args.items() if key not in ("join", "rdns")}
    pool = with_run_error(read_pool)(name, own, join)
    return PlannedPool(join=join, pool=pool, rdns=args.get("rdns"))


def _endpoints(join: JoinArgs) -> Sequence[Endpoint]:
    """The ways into the cluster, which another program gives as mappings."""
    given: Any = join["control_planes"]
    is_output = isinstance(given, pulumi.Output)
    return given if is_output else [load(Endpoint, one) for one in given]
