"""Reject changes to the list of nodes before anything is changed. Each check returns a message."""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress

from oxide_components.cluster.hetzner.conflicts import conflicts
from oxide_components.cluster.nodes.omitted_pools import is_composed, omission_refusal
from oxide_components.cluster.nodes.roster_props import RosterProps, new_nodes
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.common.facts import naming
from oxide_components.common.facts.naming import ROLE_WORKER
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError
lazy from oxide_components.cluster.hetzner.deletion_refusals import deletion_refusal
lazy from oxide_components.messages.config_commands import set_command

_MOST_AT_ONCE = 2


def taken_refusal(news: RosterProps) -> str | None:
    """Reject a joining `WorkerPool` that has the name of one of the cluster's own pools."""
    taken_pools = news.taken_pools if is_known(news.taken_pools) else ()
    if not (duplicates := sorted({node.pool for node in news.planned}.intersection(taken_pools))):
        return None
    return (
        f"The cluster already has a pool {duplicates[0]}, and pool names must be unique in a "
        "cluster. Give this WorkerPool a different name."
    )


def omitted_pools_refusal(olds: RosterProps, news: RosterProps) -> str | None:
    """
    Repeat the check of `ClusterIdentity`, which `--target` can skip.

    `olds` must be the outputs: after a failed removal, only they still list the pool's nodes.
    """
    if not is_composed(news.urn):
        return None
    nodes = [*olds.planned, *_running(olds, olds.superseded or ())]
    recorded = {node.pool for node in nodes}.union(olds.autoscaled_pools)
    declared = {node.pool for node in news.planned}.union(
        news.autoscaled_pools, news.empty_pools or ()
    )
    return omission_refusal(news.run, olds.cluster_name, recorded - declared, nodes)


def _running(props: RosterProps, nodes: Sequence[PlannedNode]) -> list[PlannedNode]:
    """Leave out the nodes whose servers are gone, or are off because they were wiped."""
    servers = Servers(props)
    by_node = servers.by_node() if nodes and servers.are_known() else {}
    return [node for node in nodes if node.name in by_node and by_node[node.name].status != "off"]


def kind_refusal(olds: RosterProps, news: RosterProps) -> str | None:
    """Reject the conversion of a pool between fixed-size and autoscaled."""
    to_autoscaled = {node.pool for node in olds.planned}.intersection(news.autoscaled_pools)
    to_fixed = {node.pool for node in news.planned}.intersection(olds.autoscaled_pools)
    if not (pools := sorted(to_autoscaled | to_fixed)):
        return None
    was_autoscaled = pools[0] in olds.autoscaled_pools
    direction = "autoscaled to fixed-size" if was_autoscaled else "fixed-size to autoscaled"
    return (
        f"Pool {pools[0]} cannot be converted from {direction}: its nodes would be removed before "
        "new ones exist. Add a pool with a different name, and remove the old pool once the new "
        "nodes run pods."
    )


def quorum_refusal(olds: RosterProps, news: RosterProps) -> str | None:
    """
    Reject the removal of all control planes, or of more than two in one run.

    More are allowed if one has no server, as after a failed scale-up: each smaller step would need
    all remaining servers.
    """
    before = {node.name for node in olds.planned if node.role == naming.ROLE_CONTROL_PLANE}
    after = {node.name for node in news.planned if node.role == naming.ROLE_CONTROL_PLANE}
    gone = before - after
    if not gone:
        return None
    if not before & after:
        return (
            f"All {len(before)} control planes would be removed ({', '.join(sorted(gone))}), "
            "which destroys the cluster. Keep at least one, or delete the whole cluster with "
            "`pulumi destroy`."
        )
    removed = [node for node in olds.planned if node.name in gone]
    if len(gone) > _MOST_AT_ONCE and len(olds.with_server(removed)) == len(removed):
        steps = range(len(before), len(after), -_MOST_AT_ONCE)
        counts = " -> ".join(str(step) for step in [*steps, len(after)])
        return (
            f"{len(gone)} of {len(before)} control planes would be removed at once "
            f"({', '.join(sorted(gone))}), which risks etcd's quorum. Scale down in steps "
            f"({counts}), with one `pulumi up` for each step."
        )
    return None


def move_refusal(olds: RosterProps, news: RosterProps) -> str | None:
    """Reject a new location for a node that is bound to its old location."""
    before = {node.name: node.location for node in _bound_to_location(olds, news)}
    for node in news.planned:
        old_location = before.get(node.name)
        new_location = node.location
        if (
            not (
                old_location and new_location and is_known(old_location) and is_known(new_location)
            )
            or old_location == new_location
        ):
            continue
        if node.role == naming.ROLE_CONTROL_PLANE:
            return (
                f"Control plane {node.name} has its server or primary IP in {old_location} and cannot "
                f"move to {new_location}. {_move_fix(olds, news, before)}"
            )
        setting = (
            "rollout.workersGeneration"
            if node.pool == naming.DEFAULT_WORKER_POOL
            else f"the generation of pool {node.pool}"
        )
        return (
            f"The workers of pool {node.pool} run in {old_location}, and a server cannot move to {new_location}. "
            f"To replace the workers, also increase {setting} by one: new workers are created in "
            f"{new_location} first, then the old ones are removed. Otherwise, revert the location."
        )
    return None


def _move_fix(olds: RosterProps, news: RosterProps, bound: Mapping[str, str]) -> str:
    planes = [node for node in news.planned if node.role == naming.ROLE_CONTROL_PLANE]
    recorded = {node.name: node.location for node in olds.planned}
    unmoved = [node for node in planes if recorded.get(node.name) == node.location]
    fixed = {node.name: node.location for node in olds.with_server(unmoved)} | dict(bound)
    kept = _locations_around(fixed, planes)
    command = set_command("controlPlaneLocations", ",".join(kept))
    wanted = Counter(node.location for node in planes)
    if Counter(kept) == wanted:
        return f"List the same locations in an order that moves no node: {command}."
    fix = "Revert the location"
    if any(node.name not in fixed for node in planes):
        fix += f", or move only the nodes that have no server yet: {command}"
    else:
        fix += f": {command}"
    spread = _locations_around({planes[0].name: kept[0]}, planes)
    if Counter(spread) != wanted:
        return f"{fix}. To move the whole cluster, create a new one there."
    return (
        f"{fix}. To move existing control planes afterwards, lower controlPlanes to 1, by two in "
        "each `pulumi up`; etcd then has no redundancy. Next, run "
        f"{set_command('controlPlaneLocations', ','.join(spread))}, "
        f"{set_command('controlPlanes', str(len(planes)))} and `pulumi up`."
    )


def _locations_around(fixed: Mapping[str, str], nodes: Sequence[PlannedNode]) -> list[str]:
    """Return each node's `fixed` location, or else a desired one that the fixed nodes leave."""
    taken = Counter(fixed[node.name] for node in nodes if node.name in fixed)
    free = (Counter(node.location for node in nodes) - taken).elements()
    return [str(fixed.get(node.name) or next(free)) for node in nodes]


def _bound_to_location(olds: RosterProps, news: RosterProps) -> list[PlannedNode]:
    """Return the nodes that would move, but have a server or primary IP in the old location."""
    wanted = {node.name: node.location for node in news.planned}
    moved = [
        node
        for node in (*olds.planned, *olds.departing)
        if is_known(location := wanted.get(node.name, node.location)) and location != node.location
    ]
    endpoints = news.control_planes if is_known(news.control_planes) else olds.control_planes
    addresses = [endpoint.public_address for endpoint in endpoints]
    kept = {
        endpoint.name
        for endpoint in olds.control_planes
        if endpoint.is_public and endpoint.public_address in addresses
    }
    with_server = olds.with_server(moved)
    return [node for node in moved if node in with_server or node.name in kept]


def protection_refusal(olds: RosterProps, news: RosterProps) -> str | None:
    # Node names are unknown if the preview does not know the cluster's name. That does not mean
    # that any node is removed.
    if not all(map(is_known, news.names)):
        return None
    removed = olds.names - news.names
    pools = {*olds.autoscaled_pools} - {*news.autoscaled_pools}
    balancer_goes = bool(olds.load_balancer) and not news.load_balancer
    if removed or pools or balancer_goes:
        # Ignore errors. The update checks again before it removes a node.
        with suppress(OxideError):
            return deletion_refusal(
                olds.project(), removed, pools=pools, load_balancer=balancer_goes
            )
    return None


def project_refusal(olds: RosterProps, news: RosterProps) -> str | None:
    """Reject a joining `WorkerPool` whose token cannot access the cluster's network."""
    if not (news.subnet_id and is_known(news.subnet_id) and new_nodes(olds, news)):
        return None
    network_id = int(news.subnet_id.partition("-")[0])
    # Ignore errors: if Hetzner is unreachable, creating servers fails too.
    with suppress(OxideError):
        if news.project().network(network_id) is None:
            return (
                f"The network {network_id} of the cluster {news.cluster_name} is not in the "
                "Hetzner project of this pool's API token. Use the token of the cluster's project "
                f"({news.run.account.token_setting}), or give the pool the cluster's hcloud "
                "provider in `opts.providers`"
            )
    return None


def name_refusal(olds: RosterProps, news: RosterProps) -> str | None:
    """Reject a new worker whose name is taken. Control planes are checked with their IPs."""
    new = {node.name: "" for node in new_nodes(olds, news) if node.role == ROLE_WORKER}
    return "\n  ".join(conflicts(news.run, news.cluster_name, new)) or None
