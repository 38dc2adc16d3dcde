"""Validates and declares a standalone `ControlPlane`."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Protocol

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.common.facts import naming
from oxide_components.components.arguments.control_plane_args import ControlPlaneArgs
from oxide_components.components.base.operations import Operations
from oxide_components.components.base.part import Part
from oxide_components.components.guards.new_secrets import refuse_in_preview
from oxide_components.components.machine_config.cluster_args import ClusterArgs
from oxide_components.components.machine_config.documents import NodeFacts
from oxide_components.components.machine_config.given_patches import patch_entries
from oxide_components.components.rolling_update import (
    declare_node_updates,
    deferred_configs,
    kubernetes_upgrade,
)
from oxide_components.engine.argument_keys import missing_arguments
from oxide_components.engine.dependencies import waits_for
from oxide_components.engine.properties import cast_input, load
from oxide_components.engine.resource import with_own_provider
from oxide_components.errors import Problem
from oxide_components.provider.bootstrap.api_gate import ApiGate
from oxide_components.provider.nodes.inputs import DRAIN_TIMEOUT, ChangeInputs
from oxide_components.provider.nodes.node_info import NodeInfo
from oxide_components.provider.nodes.resources.roster import Roster
from oxide_components.settings.checks.all_checks import parity_problems
from oxide_components.settings.schema.settings import BackupSettings
from oxide_components.settings.schema.wait_conditions import WaitCondition

from .config_check import check_config_first
from .forms import validated
from .ignored_deletions import without_ignored_deletions
from .updates import ends_of_pools, updates_of, wanted_system


class _DeclaredPlane(Protocol):
    """The attributes of a `ControlPlane` that its rolling update needs."""

    nodes: list[NodeInfo]
    targets: list[hcloud.LoadBalancerTarget]
    roster: Roster
    gate: ApiGate
    rollout: ChangeInputs


_Declare = Callable[
    [ControlPlaneArgs, ChangeInputs, pulumi.Output[Sequence[pulumi.Resource]]], _DeclaredPlane
]


def declare_standalone(
    component: Part, name: str, given: Any, opts: pulumi.ResourceOptions | None, declare: _Declare
) -> None:
    """Register the component, and declare its config check, nodes and rolling update."""
    args = validated(f"ControlPlane {name}", given, ControlPlaneArgs, _argument_problems)
    Part.__init__(component, name, with_own_provider(name, opts))
    cluster = without_ignored_deletions(args["cluster"])
    args = {**without_ignored_deletions(args), "cluster": cluster}
    node_name = naming.server_name(cluster["name"], naming.CONTROL_PLANE_POOL, 1)
    node = NodeFacts(
        name=node_name, pool=naming.CONTROL_PLANE_POOL, public=bool(args.get("public", True))
    )
    refuse_in_preview(component, cluster, is_restored=bool(args.get("restore_from")))
    check_config_first(component, cluster, node, patch_entries(args.get("config_patches", ())))
    scope = Operations(component).scope
    system = wanted_system(cluster)
    with deferred_configs() as configs:
        plane = declare(args, _rollout(args), configs.output)
        configs.declare(plane.nodes, cluster["name"], system, scope)
    after = [plane.gate, *waits_for(plane.targets)]
    finished = declare_node_updates(
        [plane.nodes], plane.rollout, plane.roster, system, after=after, scope=scope
    )
    updates_of(cluster["name"]).control_planes.extend(finished)
    version = cast_input(cluster["kubernetes_version"])
    all_nodes = ends_of_pools(cluster["name"]).apply(lambda pools: [*finished, *pools])
    with_kubernetes = replace(system, kubernetes_version=version, kubernetes_is_chosen=True)
    kubernetes_upgrade(plane.rollout, with_kubernetes, after=all_nodes, scope=scope)


def _rollout(args: ControlPlaneArgs) -> ChangeInputs:
    """
    Return the settings of the rolling update.

    Rollout settings that `ControlPlaneArgs` does not have keep their defaults.
    """
    name = args["cluster"]["name"]
    return ChangeInputs(
        cluster_name=name,
        drain_timeout=args.get("drain_timeout", DRAIN_TIMEOUT),
        wait_for=[load(WaitCondition, condition) for condition in args.get("wait_for", ())],
        load_balancer=naming.api_load_balancer_name(name) if args.get("load_balancer") else "",
        etcd_snapshot_directory=BackupSettings.directory,
    )


def _argument_problems(args: Mapping[str, Any]) -> Iterator[Problem]:
    """Yield the mistakes that would otherwise fail only after the servers have been created."""
    if (cluster := args.get("cluster")) is None:
        return
    if not isinstance(cluster, Mapping):
        fix = "use a plain dictionary, whose values may be outputs"
        yield Problem("cluster", "the argument", "is not a mapping", fix)
        return
    yield from missing_arguments(cluster, ClusterArgs, prefix="cluster.")
    addresses = cluster.get("control_plane_addresses")
    if isinstance(addresses, list | tuple):
        yield from parity_problems("controlPlaneAddresses", len(addresses))
    elif addresses is not None:
        fix = 'use a plain list, such as ["10.0.0.11"]'
        yield Problem("cluster.control_plane_addresses", "the argument", "is not a list", fix)
    if not args.get("public", True) and not cluster.get("network_gateway"):
        reason = "leaves nodes without a default route, because cluster.network_gateway is not set"
        fix = "set cluster.network_gateway to the first IP address of the network, such as 10.0.0.1"
        yield Problem("public", "false", reason, fix)
