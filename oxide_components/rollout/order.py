"""The order in which existing nodes are changed: control planes one after another, then the workers, pool by pool."""

from collections.abc import Mapping, Sequence

import pulumi

from oxide_components.engine.component import apply_all
from oxide_components.engine.properties import later
from oxide_components.engine.scope import Scope
from oxide_components.facts.nodes import PlannedNode
from oxide_components.nodes.node_info import NodeInfo
from oxide_components.nodes.replaced_workers import ReplacedWorkers, ReplacedWorkersProps
from oxide_components.nodes.roster import Roster

from .inputs import ChangeInputs
from .kubernetes_version import KubernetesVersion, KubernetesVersionProps
from .node import Node, WantedSystem
from .node_config import NodeConfig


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
    Declare what every node is meant to be, and return the ends of the chains: what needs finished nodes waits for them.

    First all nodes are there, on their server types and Talos versions. Then workers leave that others replace, then
    Kubernetes moves, then all nodes get their configs.

    Args:
        stages: The control planes, then the workers of each pool, in index order.
        after: What has to be done before.
        leaves_with: For a pool that its cluster outlives: its workers, which leave when the pool is deleted, and the resource
            without which there is no cluster any more.
    """
    turns = _turns(stages, rollout.max_unavailable)
    nodes: dict[str, Node] = {}
    for node, before in turns:
        name = node["resource_name"]
        earlier = [nodes[before]] if before else after
        options = scope.options(depends_on=[node["server"], *earlier])
        nodes[name] = Node.of(name, node, rollout, system, options)
    pool, cluster = leaves_with or ((), None)
    finished: pulumi.Resource = ReplacedWorkers(
        scope.name("replaced-workers"),
        ReplacedWorkersProps(
            cluster_name=rollout.cluster_name,
            control_planes=rollout.control_planes,
            kubeconfig=rollout.kubeconfig,
            talosconfig=rollout.talosconfig,
            drain_timeout=rollout.drain_timeout,
            nodes=later(roster.superseded),
            pool=pool,
        ),
        scope.options(depends_on=[roster, *_ends(nodes, turns)], deleted_with=cluster),
    )
    if system.kubernetes_version is not None:
        finished = KubernetesVersion(
            scope.name("kubernetes-version"),
            KubernetesVersionProps(
                **vars(rollout),
                version=system.kubernetes_version,
                talos_version=system.talos_version,
                cilium_version=system.cilium_version,
                held=system.held(None),
                is_chosen=system.kubernetes_is_chosen,
            ),
            scope.options(depends_on=[finished]),
        )
    configs: dict[str, pulumi.Resource] = {}
    for node, before in turns:
        name = node["resource_name"]
        address = apply_all(
            lambda one, other: one or other, node["private_address"], nodes[name].private_address
        )
        reached = NodeInfo(**{**node, "private_address": address})
        options = scope.options(depends_on=[configs[before] if before else finished])
        configs[name] = NodeConfig.of(name, reached, rollout, options)
    return _ends(configs, turns)


_Turn = tuple[NodeInfo, str | None]
"""A node, and the name of the one whose place it takes."""


def _ends(made: Mapping[str, pulumi.Resource], turns: Sequence[_Turn]) -> list[pulumi.Resource]:
    """The resources that no later one waits for."""
    followed = {before for _, before in turns}
    return [one for name, one in made.items() if name not in followed]


def _turns(stages: Sequence[Sequence[NodeInfo]], workers_at_once: int) -> list[_Turn]:
    """
    Every node, in the order in which they are changed.

    The control planes come one after another. Then as many workers as may be changed at once wait for the last of them, and each later
    worker waits for the one whose place it takes.
    """
    control_planes, *pools = stages
    workers = [node for pool in pools for node in pool]
    names = [None, *(node["resource_name"] for node in control_planes)]
    places = [*names[-1:] * workers_at_once, *(node["resource_name"] for node in workers)]
    return [*zip(control_planes, names, strict=False), *zip(workers, places, strict=False)]
