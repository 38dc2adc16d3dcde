"""Groups the desired nodes by pool, and validates their counts, names and locations."""

import difflib
from collections import Counter
from collections.abc import Iterator, Mapping, Set
from dataclasses import replace
from typing import NamedTuple

from oxide_components.common.facts import hetzner_limits, naming
from oxide_components.common.facts.naming import CONTROL_PLANE_POOL, in_turn, server_name
from oxide_components.errors import WARNING, Problem
from oxide_components.messages.redaction import show

from .policy import need, never_failing
from .schema.entries import WorkerPoolConfig
lazy from .schema.settings import Settings


class Group(NamedTuple):
    """The nodes of one pool, or the control planes in one location."""

    entry: str
    """
    The path of the pool's entry in `workerPools`. Empty for the default pool and control planes.
    """
    pool: WorkerPoolConfig
    names: Set[str]
    is_public: bool
    fallback_path: str = "fallbackServerTypes"
    """The path of the setting that lists the group's fallback server types."""

    @property
    def type_path(self) -> str:
        own = "controlPlane" if self.pool.name == CONTROL_PLANE_POOL else "worker"
        return f"{self.entry}.serverType" if self.entry else f"{own}ServerType"


def groups(settings: Settings) -> Iterator[Group]:
    """
    Yield one `Group` for the control planes of each location, then one for each worker pool,
    including empty pools.
    """
    cluster = settings.cluster_name
    locations = settings.control_plane_locations
    for location in dict.fromkeys(locations):
        names = {
            server_name(cluster, CONTROL_PLANE_POOL, index)
            for index in range(1, settings.control_planes + 1)
            if in_turn(locations, index) == location
        }
        pool = WorkerPoolConfig(
            name=CONTROL_PLANE_POOL,
            count=len(names),
            server_type=settings.given("control_plane_server_type"),
            fallback_server_types=settings.given("fallback_server_types"),
            location=location,
        )
        yield Group("", pool, names, settings.network.public_control_planes)
    for index, pool in enumerate(settings.pools, start=-1):
        names = {
            server_name(cluster, pool.name, number, pool.generation) for number in pool.numbers
        }
        entry = f"workerPools[{index}]" if index >= 0 else ""
        group = Group(entry, pool, names, settings.network.public_workers)
        has_own = entry and settings.worker_pools[index].given("fallback_server_types") is not None
        yield group._replace(fallback_path=f"{entry}.{group.fallback_path}") if has_own else group


def server_names(settings: Settings) -> frozenset[str]:
    return frozenset().union(*(group.names for group in groups(settings)))


def size_problems(settings: Settings) -> Iterator[Problem]:
    key = "workerPools" if settings.worker_pools else "workers"
    sizes = [settings.control_planes, *(pool.size for pool in settings.pools)]
    servers = settings.control_planes + settings.least_workers
    if servers > (most := hetzner_limits.MAX_SERVERS_PER_NETWORK):
        reason = f"is more than the {most} that a Hetzner network allows"
        yield Problem(key, f"{servers} servers", reason, "use fewer, larger servers")
    placement_groups = sum(map(naming.group_count, sizes))
    if placement_groups > (most := hetzner_limits.MAX_PLACEMENT_GROUPS):
        reason = f"is more than the {most} that a Hetzner project allows"
        yield Problem(key, f"{placement_groups} placement groups", reason, "use fewer pools")


def generation_problems(settings: Settings) -> Iterator[Problem]:
    names = {pool.name for pool in settings.pools}
    for entry, pool, *_ in groups(settings):
        # Generation 2 of pool `a` gets the same server names as generation 1 of a pool `a-g2`.
        # Report this whatever the current generation of `a-g2` is, because its first-generation
        # servers may still exist.
        taken = naming.generation_name(pool.name, pool.generation)
        if pool.generation > 1 and taken in names:
            key = f"{entry}.generation" if entry else "rollout.workersGeneration"
            reason = (
                f"would give the servers of pool {pool.name} the same names as the servers of "
                f"pool {taken}"
            )
            fix = "use another generation or rename that pool"
            yield Problem(key, str(pool.generation), reason, fix)


def long_name_problems(settings: Settings) -> Iterator[Problem]:
    cluster = settings.cluster_name
    for entry, pool, names, *_ in groups(settings):
        first = server_name(cluster, pool.name, 1, pool.generation)
        longest = max(sorted(names), key=len, default=first)
        if pool.autoscale:
            fallback = sorted(pool.fallback_types, key=len)[-1:]
            suffix = "f" * naming.AUTOSCALER_SUFFIX
            longest = "-".join([naming.node_group(cluster, pool.name), *fallback, suffix])
        if len(longest) > naming.MAX_HOSTNAME_LENGTH:
            key, name = (f"{entry}.name", pool.name) if entry else ("clusterName", cluster)
            reason = (
                f"makes server names such as {longest} longer than {naming.MAX_HOSTNAME_LENGTH} "
                "characters"
            )
            fix = "use a shorter clusterName or pool name"
            yield Problem(key, name, reason, fix, running_fix="use a pool with a shorter name")
            return


def node_name_problems(settings: Settings) -> Iterator[Problem]:
    """Yield problems for unknown names in `rollout.skipNodes` and `rollout.canary`."""
    nodes = sorted(server_names(settings))
    pools = [CONTROL_PLANE_POOL, *(pool.name for pool in settings.pools)]
    for key, names, known_names, noun in (
        ("rollout.skipNodes", settings.rollout.skip_nodes, nodes, "node"),
        ("rollout.canary", settings.rollout.canary, [*nodes, *pools], "node or pool"),
    ):
        for index, name in enumerate(names):
            if name not in known_names:
                near = difflib.get_close_matches(name, known_names, n=1)
                fix = f"did you mean {near[0]}? If not, remove it" if near else "remove it"
                reason = f"is not a {noun} of this cluster"
                problem = Problem(f"{key}[{index}]", show(name), reason, fix, level=WARNING)
                yield replace(problem, blocks=(need("node", name),))


def location_problems(settings: Settings, offered: Mapping[str, str] | None) -> Iterator[Problem]:
    """
    Yield errors for locations that are unknown or outside the cluster's network zone.

    `offered` maps Hetzner's locations to their zones. It is None if Hetzner was not queried.
    """
    locations = {"location": settings.location}
    own = settings.control_plane_locations
    if own != (settings.location,):
        for index, location in enumerate(own):
            locations[f"controlPlaneLocations[{index}]"] = location
    for index, pool in enumerate(settings.worker_pools):
        locations[f"workerPools[{index}].location"] = pool.location or settings.location
    zones = hetzner_limits.ZONES if offered is None else offered
    cluster_zone = zones.get(settings.location)
    reported: set[str] = set()
    for path, location in locations.items():
        zone = zones.get(location)
        if zone is None and location not in reported:
            reported.add(location)
            reason = "is not a location that this release of Oxide knows"
            if offered is not None:
                reason = "does not exist at Hetzner"
            yield Problem(path, location, reason, f"use one of {', '.join(sorted(zones))}")
        elif zone and cluster_zone and zone != cluster_zone:
            reason = f"is in network zone {zone}, but the cluster is in {cluster_zone}"
            fix = "keep all nodes in one zone, because a Hetzner network cannot span zones"
            yield Problem(path, location, reason, fix)


@never_failing()
def quorum_warning(settings: Settings) -> Iterator[Problem]:
    """
    Yield a warning if the control planes are spread over several locations, but one location has
    the majority of them. etcd would lose quorum if that location failed.
    """
    own = settings.control_plane_locations
    count = settings.control_planes
    (heaviest, most), *others = Counter(in_turn(own, n + 1) for n in range(count)).most_common()
    if others and most > count // 2:
        reason = (
            f"puts {most} of {count} control planes in {heaviest}, so etcd loses quorum if that "
            "location fails"
        )
        fix = "use three locations to survive the loss of any one"
        yield Problem("controlPlaneLocations", show(",".join(own)), reason, fix, level=WARNING)
