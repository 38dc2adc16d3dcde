"""Which changes of the list of nodes a running cluster cannot take, known before anything is changed."""

from collections.abc import Iterable, Sequence

from oxide_components.engine.properties import is_known
from oxide_components.errors import set_command
from oxide_components.facts import naming
from oxide_components.facts.nodes import PlannedNode

_MOST_AT_ONCE = 2


def taken_refusal(nodes: Iterable[PlannedNode], taken_pools: Sequence[str]) -> str | None:
    """Why a pool beside a cluster cannot have its name."""
    taken = taken_pools if is_known(taken_pools) else ()
    both = sorted({node.pool for node in nodes}.intersection(taken))
    if not both:
        return None
    return f"The cluster has a pool {both[0]} already, and its nodes would be mistaken for these. Use another name."


def kind_refusal(
    before: Iterable[PlannedNode],
    after: Iterable[PlannedNode],
    scaled_before: Iterable[str],
    scaled_after: Iterable[str],
) -> str | None:
    """Why a pool cannot change between fixed and autoscaled."""
    was_fixed, is_fixed = ({node.pool for node in nodes} for nodes in (before, after))
    changed = sorted((was_fixed & {*scaled_after}) | ({*scaled_before} & is_fixed))
    if not changed:
        return None
    return (
        f"Pool {changed[0]} is {'autoscaled' if changed[0] in scaled_before else 'fixed'} and stays so: its nodes would leave before "
        "there are others. Add a pool of another name; once its nodes take pods, remove this one."
    )


def quorum_refusal(olds: Iterable[PlannedNode], news: Iterable[PlannedNode]) -> str | None:
    """Why so many control planes cannot leave in one run."""
    before, after = (
        {node.name for node in nodes if node.role == naming.ROLE_CONTROL_PLANE}
        for nodes in (olds, news)
    )
    gone = before - after
    if not gone:
        return None
    if not before & after:
        return (
            f"All {len(before)} control planes would leave ({', '.join(sorted(gone))}), and the cluster with them. "
            "Keep at least one; to take the whole cluster down run `pulumi destroy`."
        )
    if len(gone) > _MOST_AT_ONCE:
        steps = range(len(before), len(after), -_MOST_AT_ONCE)
        way = " -> ".join(str(step) for step in [*steps, len(after)])
        return (
            f"{len(gone)} of {len(before)} control planes would leave at once ({', '.join(sorted(gone))}), more than the "
            f"quorum of etcd can spare. Go {way} in separate runs of `pulumi up`."
        )
    return None


def move_refusal(bound: Iterable[PlannedNode], news: Sequence[PlannedNode]) -> str | None:
    """Why nodes cannot get a new location. `bound` are those that cannot leave their old one."""
    before = {node.name: node.location for node in bound}
    for node in news:
        here, there = before.get(node.name), node.location
        if not (here and there and is_known(here) and is_known(there)) or here == there:
            continue
        if node.role == naming.ROLE_CONTROL_PLANE:
            control_planes = (one for one in news if one.role == node.role)
            kept = ",".join(str(before.get(one.name) or one.location) for one in control_planes)
            return (
                f"Control plane {node.name} has its server or its address in {here} and cannot "
                f"move to {there}. Set the location back, or move only the nodes that have no "
                f"server yet: {set_command('controlPlaneLocations', kept)}. To move the whole "
                "cluster, create a new one there."
            )
        setting = (
            "rollout.workersGeneration"
            if node.pool == naming.DEFAULT_WORKER_POOL
            else f"the generation of pool {node.pool}"
        )
        return (
            f"The workers of pool {node.pool} run in {here}, and a server cannot move to {there}. Raise {setting} by one "
            f"in the same change: new workers are made in {there} first, then the old ones leave. Or set the location back."
        )
    return None
