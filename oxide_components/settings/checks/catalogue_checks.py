"""
Validates the settings against the server types and locations that Hetzner offers, and against the
existing resources of the Hetzner project.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from ipaddress import IPv4Network
from math import inf
from string import digits

from oxide_components.common.facts.hetzner_limits import MIN_CONTROL_PLANE, MIN_WORKER, alternatives
from oxide_components.common.facts.naming import CONTROL_PLANE_POOL
from oxide_components.errors import ATTENTION, WARNING, Correction, Level, Problem, listed
from oxide_components.settings.catalogue import Catalogue, ExistingNetwork
from oxide_components.settings.needs import order_needs, type_need
from oxide_components.settings.policy import need
from oxide_components.settings.pool_layout import Group, groups
from oxide_components.settings.schema.invalid_values import InvalidSettingError, until_invalid
from oxide_components.settings.schema.settings import Settings

from .talos import image_version_problems

_ELSEWHERE = "choose an unused CIDR in the network"
_NAMED = 6
"""
A message about an unavailable server type first suggests up to this many types of the same family
(such as `cx`). Other types follow, up to twice this number in total.
"""


def catalogue_problems(settings: Settings, catalogue: Catalogue) -> Iterator[Problem]:
    yield from _offer_problems(settings, catalogue)
    yield from _load_balancer_problems(settings, catalogue)
    yield from _network_problems(settings, catalogue)
    yield from _image_problems(settings, catalogue)
    yield from _ipv6_problems(settings, catalogue)


def _new_groups(settings: Settings, catalogue: Catalogue) -> Iterator[Group]:
    return (
        group
        for group in groups(settings)
        if group.pool.autoscale or group.names - catalogue.servers
    )


def _new_orders(settings: Settings, catalogue: Catalogue, of: Iterable[Group]) -> list[str]:
    return [*order_needs(settings, group, catalogue.servers) for group in of]


@until_invalid()
def _offer_problems(settings: Settings, catalogue: Catalogue) -> Iterator[Problem]:
    """
    Yield the problems of server types that a location does not offer.

    Settings that have the same type, location and fix share one message.
    """
    alike: dict[object, list[Group]] = {}
    for group in groups(settings):
        with suppress(InvalidSettingError):
            pool = group.pool
            if pool.most:
                own_fix = group.entry if pool.autoscale else ""
                offer = pool.server_type, pool.location, group.fallback_path, own_fix
                alike.setdefault(offer, []).append(group)
            if pool.autoscale or group.names - catalogue.servers:
                yield from _size_problems(_type_path(group, settings), group, catalogue)
    for sharing in alike.values():
        with suppress(InvalidSettingError):
            yield from _problems_of_offer(sharing, settings, catalogue)


def _type_path(group: Group, settings: Settings) -> str:
    """
    Return the setting that decides a pool's server type.

    A pool without its own `serverType` has that of `workerServerType`.
    """
    entries = (entry for entry in settings.worker_pools if entry.name == group.pool.name)
    is_inherited = any(not entry.server_type for entry in entries)
    return "workerServerType" if is_inherited else group.type_path


def _size_problems(path: str, group: Group, catalogue: Catalogue) -> Iterator[Problem]:
    server_type = group.pool.server_type
    is_control_plane = group.pool.name == CONTROL_PLANE_POOL
    if catalogue.is_large_enough(server_type, is_control_plane=is_control_plane):
        return
    role, least = (
        ("control plane", MIN_CONTROL_PLANE) if is_control_plane else ("worker", MIN_WORKER)
    )
    size = _size(catalogue.cores[server_type], catalogue.memory[server_type])
    is_usable = catalogue.is_large_enough(server_type, is_control_plane=False)
    blocks = () if is_usable else (type_need(group),)
    reason = f"has {size}, and a {role} needs {_size(*least)}"
    fix, _ = _instead(group, catalogue)
    yield Problem(path, server_type, reason, fix, level=WARNING, blocks=blocks)


def _size(cores: int, memory: float) -> str:
    return f"{cores} core{'s' * (cores > 1)} and {memory:g} GB"


@until_invalid()
def _load_balancer_problems(settings: Settings, catalogue: Catalogue) -> Iterator[Problem]:
    kind = settings.api.load_balancer_type
    if catalogue.load_balancer_types and kind not in catalogue.load_balancer_types:
        fix = f"use one of {', '.join(sorted(catalogue.load_balancer_types))}"
        level: Level = ATTENTION if catalogue.servers else "refused"
        reason = "does not exist at Hetzner"
        blocks = (need("balancer", kind),)
        yield Problem("api.loadBalancerType", kind, reason, fix, level=level, blocks=blocks)


@until_invalid()
def _ipv6_problems(settings: Settings, catalogue: Catalogue) -> Iterator[Problem]:
    bare = _public_servers(settings) & catalogue.without_ipv6
    if bare and settings.network.rdns and settings.network.ipv6:
        reason = (
            f"does not add IPv6 to the existing servers {', '.join(sorted(bare))}, but "
            "network.rdns needs their IPv6 addresses"
        )
        fix = "set it to false while these servers exist, or remove network.rdns"
        blocks = (need("ipv6-rdns", True),)
        yield Problem("network.ipv6", "true", reason, fix, level=ATTENTION, blocks=blocks)


def _instead(group: Group, catalogue: Catalogue) -> tuple[str, str]:
    """
    Return advice for a group whose server type cannot be used, as two strings.

    The first is the fix for the message, and usually suggests other server types. The second can be
    appended to it, and suggests other locations that have the type. Either string can be empty.
    """
    server_type = group.pool.server_type
    location = group.pool.location
    now = datetime.now(UTC)
    free = {
        name: {where for where, last in ends.items() if not last or last > now}
        for name, ends in catalogue.server_types.items()
    }
    zone = catalogue.locations.get(location)
    # For an unknown location, suggest types from all locations.
    others = [
        other for other in free if other != server_type and (not zone or location in free[other])
    ]
    is_control_plane = group.pool.name == CONTROL_PLANE_POOL
    others = [
        other
        for other in others
        if catalogue.is_large_enough(other, is_control_plane=is_control_plane)
    ]
    if (server_type, location) in catalogue.sold_out and catalogue.is_offered(
        server_type, location
    ):
        # The list is the only reason to look for another type.
        others = [other for other in others if catalogue.is_available(other, location)]
    if is_control_plane and group.names & catalogue.servers:
        others = list(alternatives(server_type, others))
    named = ", ".join(_likely(others, server_type, location, catalogue))
    near = [
        place
        for place in free.get(server_type, ())
        if catalogue.locations.get(place, place) == zone
    ]
    near = [place for place in near if catalogue.is_available(server_type, place)]
    if group.names & catalogue.servers:
        # Existing nodes cannot move.
        near = []
    places = f"{' or '.join(sorted(near))}, where it is listed as available" if near else ""
    if not named:
        return f"use {places}" if places else "", ""
    # The group has existing nodes, which a change of its type would restart. Say so for control
    # planes, and suggest a new pool for workers.
    if _runs_its_type(group, catalogue):
        use = "put new nodes into a pool with another type"
        if is_control_plane:
            use = "use another type, which restarts the control planes one at a time"
        return f"{use}: {named}", ""
    elsewhere = f", or {places}" if places else ""
    return f"use {f'one that {location} has:' if zone else 'another, such as'} {named}", elsewhere


def _runs_its_type(group: Group, catalogue: Catalogue) -> bool:
    return group.pool.server_type in map(catalogue.types_in_use.get, group.names)


def _problems_of_offer(
    sharing: Sequence[Group], settings: Settings, catalogue: Catalogue
) -> Iterator[Problem]:
    pool = sharing[0].pool
    if pool.location not in catalogue.locations and pool.server_type in catalogue.server_types:
        return
    if reason := catalogue.end_reason(pool.server_type, pool.location):
        blocks = tuple(_blocked_needs(sharing, settings, catalogue))
        problem = replace(_end_problem(sharing, reason, catalogue), blocks=blocks)
    elif sharing := [group for group in sharing if _may_find_no_stock(group, catalogue)]:
        problem = _stock_warning(sharing[0], catalogue)
    else:
        return
    path, *others = dict.fromkeys(_type_path(group, settings) for group in sharing)
    also = f" (also in {listed(others)})" if others else ""
    yield replace(problem, setting=path, value=problem.value + also)


def _end_problem(sharing: Sequence[Group], reason: str, catalogue: Catalogue) -> Problem:
    group = sharing[0]
    pool = group.pool
    problem = partial(Problem, group.type_path, pool.server_type, reason, level=ATTENTION)
    successors = catalogue.successors(pool.server_type, pool.location)
    if successors and pool.autoscale and catalogue.servers:
        fix = f"replace the nodes of pool {pool.name} with another type, such as {successors[0]}"
        return problem(fix, (group.type_path, successors[0]))
    if successors and any(_runs_its_type(user, catalogue) for user in sharing):
        if fallbacks := [name for name in pool.fallback_types if name in successors]:
            return problem(f"new servers fall back to {fallbacks[0]}", level=WARNING)
        return problem(*_fallback_fix(group, successors[0], catalogue))
    return problem(_instead(group, catalogue)[0] or "use a different type or location")


def _blocked_needs(
    sharing: Sequence[Group], settings: Settings, catalogue: Catalogue
) -> Iterator[str]:
    for group in sharing:
        pool = group.pool
        if catalogue.is_offered(pool.server_type, pool.location):
            continue
        if not _runs_its_type(group, catalogue):
            yield type_need(group)
        has_fallback = catalogue.orderable(pool.server_type, pool.fallback_types, pool.location)
        if pool.autoscale or not has_fallback:
            yield from order_needs(settings, group, catalogue.servers)


def _may_find_no_stock(group: Group, catalogue: Catalogue) -> bool:
    """Return whether this update may order servers whose types are all listed as unavailable."""
    pool = group.pool
    if not (catalogue.has_orders if pool.autoscale else group.names - catalogue.servers):
        return False
    types = catalogue.orderable(pool.server_type, pool.fallback_types, pool.location)
    return not any(catalogue.is_available(candidate, pool.location) for candidate in types)


def _stock_warning(group: Group, catalogue: Catalogue) -> Problem:
    server_type = group.pool.server_type
    location = group.pool.location
    reason = f"is listed as unavailable in {location}, but orders often succeed anyway"
    fix = "if Hetzner refuses one, try again later"
    offered = catalogue.available_fallbacks(server_type, location)
    if not offered:
        if other_fix := "".join(_instead(group, catalogue)):
            fix += f", or {other_fix}"
        return Problem(group.type_path, server_type, reason, fix, level=ATTENTION)
    best = min(offered, key=lambda name: (catalogue.prices.get((name, location), inf), name))
    fallback, correction = _fallback_fix(group, best, catalogue)
    fix += f", or {fallback}"
    return Problem(
        group.type_path, server_type, reason, fix, correction=correction, level=ATTENTION
    )


def _fallback_fix(group: Group, fallback: str, catalogue: Catalogue) -> tuple[str, Correction]:
    pool = group.pool
    fix = f"let new servers fall back to {fallback}"
    price = catalogue.prices.get((fallback, pool.location))
    usual = catalogue.prices.get((pool.server_type, pool.location))
    if price and usual:
        fix += f" ({price:.2f} a month instead of {usual:.2f})"
    path = group.fallback_path
    if pool.autoscale:
        fix += f", which allows up to {pool.most} further nodes,"
        path = f"{group.entry}.fallbackServerTypes"
    entry = f"{path}[{len(pool.fallback_server_types or ())}]"
    return f"{fix} with {path}", (entry, fallback)


def _likely(names: Iterable[str], wanted: str, location: str, catalogue: Catalogue) -> list[str]:
    """
    Choose from `names` the server types to suggest instead of the type `wanted`.

    Types of the same family (such as `cx`) come first, followed by the others. Within each of these
    two sets, cheaper types come first.
    """
    cheap = sorted(names, key=lambda name: (catalogue.prices.get((name, location), inf), name))
    alike = [name for name in cheap if name.rstrip(digits) == wanted.rstrip(digits)][:_NAMED]
    return [*alike, *(name for name in cheap if name not in alike)][: 2 * _NAMED]


@until_invalid()
def _image_problems(settings: Settings, catalogue: Catalogue) -> Iterator[Problem]:
    image = catalogue.image
    image_id = settings.talos.image_id
    # Only new servers need the image.
    wanted = {group.pool.architecture for group in _new_groups(settings, catalogue)}
    if wanted:
        yield from image_version_problems(settings)
    if image_id is None or not wanted:
        return
    if image is None:
        reason = "is not an image in this Hetzner project"
        fix = "use an ID from `hcloud image list --type snapshot`"
    elif image.status != "available":
        reason = f"is {image.status}, and servers can boot only from an available image"
        fix = "wait until it is available, or use another image"
    elif wanted - {image.architecture}:
        reason = (
            f"is an image for {image.architecture}, but new servers need "
            f"{', '.join(sorted(wanted))}"
        )
        fix = "use an image of that architecture, or remove the key to let Oxide create one"
    else:
        return
    blocks = need("image", image_id), *_new_orders(settings, catalogue, groups(settings))
    yield Problem("talos.image", str(image_id), reason, fix, level=ATTENTION, blocks=blocks)


@until_invalid()
def _network_problems(settings: Settings, catalogue: Catalogue) -> Iterator[Problem]:
    """Yield problems if the existing network of `network.id` does not fit the cluster."""
    network = catalogue.network
    own = settings.network
    number = settings.network.id
    if number is None:
        return
    if network is None:
        fix = "use an ID from `hcloud network list`"
        yield Problem("network.id", str(number), "is not a network in this Hetzner project", fix)
        return
    is_extended = network.begun and own.cidr.subnet_of(network.range)
    if network.range != own.cidr and not is_extended:
        reason = f"is not the CIDR of network {number}, {network.range}"
        right = str(network.range)
        correction = ("network.cidr", right)
        yield Problem(
            "network.cidr", str(own.cidr), reason, f"set it to {right}", correction=correction
        )
    yield from _subnet_problems(settings, network, has_servers=bool(catalogue.servers))
    zone = catalogue.locations.get(settings.location)
    if zone:
        for other in sorted({*network.subnets.values()} - {zone}):
            reason = f"has subnets in zone {other}, but the cluster is in {zone}"
            yield Problem("network.id", str(number), reason, "use a network of the cluster's zone")
    has_gateway = own.nat_gateway or IPv4Network("0.0.0.0/0") in network.routes
    if settings.private_nodes and not has_gateway:
        reason = (
            f"leaves nodes without internet access: network {number} has no route for 0.0.0.0/0"
        )
        fix = "add the route, or set network.natGateway"
        private = (group for group in groups(settings) if not group.is_public)
        blocks = tuple(_new_orders(settings, catalogue, private))
        problem = Problem("network.publicNodes", own.public_nodes, reason, fix, running_fix=fix)
        yield replace(problem, level=ATTENTION, blocks=blocks)
    if settings.cilium.routing_mode == "native":
        yield from _route_problems(settings, network)


def _subnet_problems(
    settings: Settings, network: ExistingNetwork, *, has_servers: bool
) -> Iterator[Problem]:
    """
    Yield problems if the cluster's subnets conflict with those of the existing Hetzner network.

    Hetzner would reject such a subnet too, but by then the Pulumi state would have recorded its
    CIDR, and Oxide does not allow a recorded CIDR to change.
    """
    name = f"network {settings.network.id}"
    for key, cidr in settings.address_plan.subnets.items():
        occupants = sorted({occupant for at, occupant in network.occupants.items() if at in cidr})
        for subnet in network.subnets:
            if subnet != cidr and subnet.overlaps(cidr):
                reason = f"overlaps subnet {subnet} of {name}"
                yield Problem(key, str(cidr), reason, _ELSEWHERE)
            elif subnet == cidr and occupants:
                names = ", ".join(occupants[:5])
                reason = f"is a subnet of {name} that is already used by {names}"
                yield Problem(key, str(cidr), reason, _ELSEWHERE)
            elif subnet == cidr and not has_servers:
                reason = f"is already a subnet of {name}, and Hetzner rejects a duplicate"
                fix = (
                    "ignore this if an earlier run of this stack created it; otherwise "
                    f"{_ELSEWHERE}, or delete the subnet"
                )
                yield Problem(key, str(cidr), reason, fix, level=WARNING)
        for destination in network.routed_ranges:
            if destination.overlaps(cidr) and not network.begun and cidr not in network.subnets:
                reason = f"overlaps the route of {name} to {destination}"
                yield Problem(key, str(cidr), reason, _ELSEWHERE)


def _route_problems(settings: Settings, network: ExistingNetwork) -> Iterator[Problem]:
    """
    Yield problems if the existing network has a subnet that overlaps the pod or service CIDR, or a
    route to a part of the pod CIDR. This matters only with native routing.
    """
    name = f"network {settings.network.id}"
    others = [
        subnet for subnet in network.subnets if subnet not in settings.address_plan.subnets.values()
    ]
    # Check routes only for a new cluster. Once it has had nodes, the network has the cluster's own
    # pod routes, and these remain even after the servers are deleted.
    routes = {} if network.begun else network.routes
    for key, cidr in settings.address_plan.cluster_ranges.items():
        taken = [
            f"overlaps subnet {subnet} of {name}" for subnet in others if subnet.overlaps(cidr)
        ]
        taken += [
            f"contains the route of {name} to {destination} through {gateway}"
            for destination, gateway in routes.items()
            if key == "podCidr" and destination.subnet_of(cidr)
        ]
        for reason in taken:
            # Only warn for an existing cluster. Its CIDRs are immutable, so an error would block
            # every update.
            level: Level = ATTENTION if network.begun else "refused"
            fix = "move that subnet to another CIDR" if network.begun else _ELSEWHERE
            yield Problem(key, str(cidr), reason, fix, level=level, running_fix=fix)


def _public_servers(settings: Settings) -> frozenset[str]:
    return frozenset().union(*(group.names for group in groups(settings) if group.is_public))
