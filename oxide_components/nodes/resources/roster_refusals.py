"""
Reject changes to the list of nodes that a running cluster cannot handle.

These checks run before anything is changed.
"""

from collections.abc import Callable, Iterable, Sequence

from oxide_components.engine.properties import is_known
from oxide_components.errors import set_command
from oxide_components.facts import naming
from oxide_components.facts.nodes import PlannedNode

_MOST_AT_ONCE = 2


def taken_refusal(nodes: Iterable[PlannedNode], taken_pools: Sequence[str]) -> str | None:
    """
    Return an error message if a node's pool name is in `taken_pools`, else None.

    This keeps a `WorkerPool` that is declared separately from its cluster from reusing the name of
    one of the cluster's own pools.
    """
    taken = taken_pools if is_known(taken_pools) else ()
    both = sorted({node.pool for node in nodes}.intersection(taken))
    if not both:
        return None
    return (
        f"The cluster already has a pool {both[0]}, and pool names must be unique in a cluster. "
        "Give this WorkerPool a different name."
    )


def kind_refusal(
    before: Iterable[PlannedNode],
    after: Iterable[PlannedNode],
    scaled_before: Iterable[str],
    scaled_after: Iterable[str],
) -> str | None:
    """Return an error message if a fixed-size pool becomes autoscaled or vice versa, else None."""
    was_fixed, is_fixed = ({node.pool for node in nodes} for nodes in (before, after))
    changed = sorted((was_fixed & {*scaled_after}) | ({*scaled_before} & is_fixed))
    if not changed:
        return None
    way = "autoscaled to fixed-size" if changed[0] in scaled_before else "fixed-size to autoscaled"
    return (
        f"Pool {changed[0]} cannot be converted from {way}: its nodes would be removed before new "
        "ones exist. Add a pool with a different name, and remove the old pool once the new nodes "
        "run pods."
    )


def quorum_refusal(
    olds: Sequence[PlannedNode],
    news: Sequence[PlannedNode],
    with_server: Callable[[Sequence[PlannedNode]], Sequence[PlannedNode]],
) -> str | None:
    """
    Return an error message if one run would remove all control planes, or more than two of them.
    Otherwise return None.

    More than two are allowed if one of them has no server, for example after a failed scale-up.
    Scaling down in steps could then be impossible, because each step needs all remaining servers.
    """
    before, after = (
        {node.name for node in nodes if node.role == naming.ROLE_CONTROL_PLANE}
        for nodes in (olds, news)
    )
    gone = before - after
    if not gone:
        return None
    if not before & after:
        return (
            f"All {len(before)} control planes would be removed ({', '.join(sorted(gone))}), "
            "which destroys the cluster. Keep at least one, or delete the whole cluster with "
            "`pulumi destroy`."
        )
    removed = [node for node in olds if node.name in gone]
    if len(gone) > _MOST_AT_ONCE and len(with_server(removed)) == len(removed):
        steps = range(len(before), len(after), -_MOST_AT_ONCE)
        way = " -> ".join(str(step) for step in [*steps, len(after)])
        return (
            f"{len(gone)} of {len(before)} control planes would be removed at once "
            f"({', '.join(sorted(gone))}), which risks etcd's quorum. Scale down in steps "
            f"({way}), with one `pulumi up` for each step."
        )
    return None


def move_refusal(bound: Iterable[PlannedNode], news: Sequence[PlannedNode]) -> str | None:
    """Return an error message if a node in `bound` would change its location, else None.

    `bound` lists the nodes whose server or primary IP ties them to their current location.
    """
    before = {node.name: node.location for node in bound}
    for node in news:
        here, there = before.get(node.name), node.location
        if not (here and there and is_known(here) and is_known(there)) or here == there:
            continue
        if node.role == naming.ROLE_CONTROL_PLANE:
            control_planes = (one for one in news if one.role == node.role)
            kept = ",".join(str(before.get(one.name) or one.location) for one in control_planes)
            return (
                f"Control plane {node.name} has its server or primary IP in {here} and cannot "
                f"move to {there}. Revert the location, or move only the nodes that have no "
                f"server yet: {set_command('controlPlaneLocations', kept)}. To move the whole "
                "cluster, create a new one there."
            )
        setting = (
            "rollout.workersGeneration"
            if node.pool == naming.DEFAULT_WORKER_POOL
            else f"the generation of pool {node.pool}"
        )
        return (
            f"The workers of pool {node.pool} run in {here}, and a server cannot move to {there}. "
            f"To replace the workers, also increase {setting} by one: new workers are created in "
            f"{there} first, then the old ones are removed. Otherwise, revert the location."
        )
    return None
