"""Checks Hetzner's stock before `oxide replace --new-server` deletes servers."""

from collections.abc import Sequence

from oxide_components.cluster.hetzner.placeholder_key import ssh_key_id
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.hetzner.stock import ServerTypesProps, try_types
from oxide_components.cluster.nodes.replacement import Target
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.common.grouping import grouped


def require_stock(targets: Sequence[Target]) -> None:
    """Raise NoTrialServerError unless Hetzner delivers a trial server for each node."""
    pools = grouped(targets, lambda target: (target.props.cluster_name, target.wanted.pool))
    for (cluster, pool), members in pools.items():
        first = members[0]
        project = Project.of(first.props.run, cluster)
        props = ServerTypesProps(
            run=first.props.run,
            cluster_name=cluster,
            uid=project.uid,
            pool=pool,
            nodes=[_planned(target) for target in members],
            server_type=first.wanted.server_type,
            fallback_types=first.wanted.fallback_types,
            ssh_key_id=ssh_key_id(project),
        )
        try_types(props, must_deliver=True)


def _planned(target: Target) -> PlannedNode:
    wanted = target.wanted
    index = int(wanted.name.rpartition("-")[2])
    return PlannedNode(
        name=wanted.name, role=wanted.role, pool=wanted.pool, index=index, location=target.location
    )
