"""Declare the order of a rolling update: broken nodes, control planes one by one, then workers."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any

import pulumi

from oxide_components.engine.dependencies import waits_for
from oxide_components.engine.properties import as_resolved
from oxide_components.engine.scope import Scope
from oxide_components.facts.nodes import PlannedNode
from oxide_components.nodes.node_info import NodeInfo
from oxide_components.nodes.replaced_workers import ReplacedWorkers, ReplacedWorkersProps
from oxide_components.nodes.roster import Roster

from .inputs import ChangeInputs, WantedSystem
from .kubernetes_version import KubernetesVersion, KubernetesVersionProps
from .node import Node
from .node_config import NodeConfig
from .repairs import Repairs, RepairsProps


@dataclass
class DeferredRepairs:
    """
    A placeholder for the `Repairs` resource.

    It lets the `Roster` resource depend on `Repairs`, although `Repairs` is declared later.
    """

    output: pulumi.Output[Any]
    declared: Repairs | None = None


@contextmanager
def deferred_repairs() -> Iterator[DeferredRepairs]:
    """Yield a placeholder for `Repairs`, and resolve it on exit.

    It is resolved after an error too, because Pulumi would otherwise wait forever.
    """
    output: pulumi.Output[Any]
    resolve: Callable[[pulumi.Output[Any]], None]
    output, resolve = pulumi.deferred_output()
    deferred = DeferredRepairs(output)
    try:
        yield deferred
    finally:
        resolve(pulumi.Output.from_input(deferred.declared))


def broken_nodes_first(
    nodes: Sequence[NodeInfo],
    rollout: ChangeInputs,
    system: WantedSystem,
    *,
    after: pulumi.Resource,
    scope: Scope,
) -> Repairs:
    """
    Declare a `NodeConfig` for each node, and the `Repairs` resource, which updates nodes that are
    down before all others.

    Nothing here may depend on a server or the Kubernetes API. All servers depend on the `Roster`
    resource, which must depend on the result, so that would be a dependency cycle.
    """
    options = scope.options()
    configs = [NodeConfig.of(node, rollout.cluster_name, system, options) for node in nodes]
    names = [as_resolved(node["name"]) for node in nodes]
    return Repairs(
        scope.name("repairs"),
        RepairsProps(**vars(replace(rollout, kubeconfig="")), nodes=names),
        scope.options(depends_on=[*configs, *waits_for([after])]),
    )


def nodes_as_wanted(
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
    Declare the rolling update of all nodes, and return its last resource.

    First each node gets its server type, Talos version and config. Then replaced workers are
    removed, and finally Kubernetes is upgraded.

    Args:
        stages: The control planes, then the workers of each pool, in index order.
        after: Resources that must be complete first.
        leaves_with: Only for a pool that can be deleted without its cluster. A pair of the workers
            to drain and remove when the pool is deleted, and a resource of the cluster. If that
            resource is deleted too, the workers are not drained.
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
            nodes=as_resolved(roster.superseded),
            pool=pool,
        ),
        scope.options(depends_on=[roster, *_ends(nodes, turns)], deleted_with=cluster),
    )
    return kubernetes_upgrade(rollout, system, after=[finished], scope=scope) or [finished]


def kubernetes_upgrade(
    rollout: ChangeInputs,
    system: WantedSystem,
    *,
    after: pulumi.Input[Sequence[pulumi.Resource]],
    scope: Scope,
) -> list[pulumi.Resource]:
    """Declare the Kubernetes upgrade, if `system` has a Kubernetes version."""
    if system.kubernetes_version is None:
        return []
    props = KubernetesVersionProps(
        **vars(rollout),
        version=system.kubernetes_version,
        talos_version=system.talos_version,
        cilium_version=system.cilium_version,
        held=system.held(None),
        is_chosen=system.kubernetes_is_chosen,
    )
    options = scope.options(depends_on=after)
    return [KubernetesVersion(scope.name("kubernetes-version"), props, options)]


_Link = tuple[NodeInfo, str | None]
"""A node, and the name of the node whose update it waits for."""


def _ends(made: Mapping[str, pulumi.Resource], turns: Sequence[_Link]) -> list[pulumi.Resource]:
    """Return the node resources that no other node waits for."""
    followed = {before for _, before in turns}
    return [one for name, one in made.items() if name not in followed]


def _turns(stages: Sequence[Sequence[NodeInfo]], workers_at_once: int) -> list[_Link]:
    """
    Return all nodes in update order, each with the node whose update it waits for.

    Control planes are updated one at a time, and workers N at a time, where N is `workers_at_once`.
    The first N workers wait for the last control plane, and each later worker waits for the worker
    N positions before it.
    """
    control_planes, *pools = stages
    workers = [node for pool in pools for node in pool]
    names = [None, *(node["resource_name"] for node in control_planes)]
    places = [*names[-1:] * workers_at_once, *(node["resource_name"] for node in workers)]
    return [*zip(control_planes, names, strict=False), *zip(workers, places, strict=False)]
