"""Declare the order of a rolling update: control planes one by one, then workers."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import pulumi

from oxide_components.cluster.nodes.inputs import ChangeInputs, WantedSystem
from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.cluster.nodes.upgrade_props import KubernetesVersionProps
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.engine.properties import cast_input
from oxide_components.engine.scope import Scope
from oxide_components.provider.nodes.kubernetes_version import KubernetesVersion
from oxide_components.provider.nodes.node import Node
from oxide_components.provider.nodes.node_config import NodeConfig
from oxide_components.provider.nodes.replaced_workers import ReplacedWorkers, ReplacedWorkersProps
from oxide_components.provider.nodes.roster import Roster


@dataclass
class DeferredConfigs:
    """Lets `Roster` depend on the `NodeConfig` resources, which are declared after it."""

    output: pulumi.Output[Sequence[pulumi.Resource]]
    declared: list[pulumi.Resource] = field(default_factory=list)

    def declare(
        self, nodes: Sequence[NodeInfo], cluster_name: str, system: WantedSystem, scope: Scope
    ) -> None:
        """
        Declare a `NodeConfig` for each node.

        The resources must not depend on a server, because every server depends on `Roster`.
        """
        options = scope.options()
        self.declared += [NodeConfig.of(node, cluster_name, system, options) for node in nodes]


@contextmanager
def deferred_configs() -> Iterator[DeferredConfigs]:
    """
    Yield a handle for `NodeConfig` resources that are declared after their dependents.

    The output resolves even if the block raises, or Pulumi would wait for it forever.
    """
    output: pulumi.Output[Any]
    resolve: Callable[[pulumi.Output[Any]], None]
    output, resolve = pulumi.deferred_output()
    deferred = DeferredConfigs(output)
    try:
        yield deferred
    finally:
        resolve(pulumi.Output.from_input(deferred.declared))


def declare_node_updates(
    stages: Sequence[Sequence[NodeInfo]],
    rollout: ChangeInputs,
    roster: Roster,
    system: WantedSystem,
    *,
    after: Sequence[pulumi.Input[pulumi.Resource]],
    scope: Scope,
    leaves_with: tuple[Sequence[PlannedNode], pulumi.Resource] | None = None,
) -> list[pulumi.Resource]:
    """
    Declare the node updates, the removal of replaced workers and the Kubernetes upgrade, in order.

    Return the resource that finishes last.

    Args:
        stages: The control planes, then the workers of each pool.
        leaves_with: For a pool with `join`: its workers, which are drained when it is deleted, and
            a resource of the cluster, whose deletion in the same run skips the drain.
    """
    turns = _turns(stages, rollout.max_unavailable)
    nodes: dict[str, Node] = {}
    for node, before in turns:
        name = node["resource_name"]
        earlier = [nodes[before]] if before else after
        options = scope.options(depends_on=[node["server"], *earlier])
        nodes[name] = Node.of(node, rollout, system, options)
    pool, cluster = leaves_with or ((), None)
    finished: pulumi.Resource = ReplacedWorkers(
        scope.name("replaced-workers"),
        ReplacedWorkersProps(
            cluster_name=rollout.cluster_name,
            control_planes=rollout.control_planes,
            kubeconfig=rollout.kubeconfig,
            talosconfig=rollout.talosconfig,
            drain_timeout=rollout.drain_timeout,
            wait_for=rollout.wait_for,
            nodes=cast_input(roster.superseded),
            pool=pool,
        ),
        scope.options(depends_on=[roster, *_ends(nodes, turns)], deleted_with=cluster),
    )
    # A pool with `join` leaves the Kubernetes upgrade to its cluster.
    if system.kubernetes_version is None:
        return [finished]
    props = KubernetesVersionProps(
        **vars(rollout),
        version=system.kubernetes_version,
        talos_version=system.talos_version,
        cilium_version=system.cilium_version,
        held=system.held(None),
        is_chosen=system.kubernetes_is_chosen,
    )
    options = scope.options(depends_on=[finished])
    return [KubernetesVersion(scope.name("kubernetes-version"), props, options)]


type _Link = tuple[NodeInfo, str | None]
"""A node, and the resource name of the node that is updated before it."""


def _ends(
    resources: Mapping[str, pulumi.Resource], turns: Sequence[_Link]
) -> list[pulumi.Resource]:
    """Return the `Node` resources that no other `Node` resource depends on in the update order."""
    followed = {before for _, before in turns}
    return [resource for name, resource in resources.items() if name not in followed]


def _turns(stages: Sequence[Sequence[NodeInfo]], workers_at_once: int) -> list[_Link]:
    """Chain the control planes. Each worker waits for the one `workers_at_once` before it."""
    control_planes, *pools = stages
    workers = [*pool for pool in pools]
    names = [None, *(node["resource_name"] for node in control_planes)]
    places = [*names[-1:] * workers_at_once, *(node["resource_name"] for node in workers)]
    return [*zip(control_planes, names, strict=False), *zip(workers, places, strict=False)]
