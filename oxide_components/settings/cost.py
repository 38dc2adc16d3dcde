"""Calculates the monthly cost of a cluster, before and after the next update."""

import os
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import isnan, nan
from typing import Any, NamedTuple

from oxide_components.clients.hetzner.billing import BilledServer, Billing
from oxide_components.common.facts.naming import PLAN_DATA
from oxide_components.errors import counted

from .catalogue import Catalogue
from .pool_layout import Group, groups
from .schema.settings import Settings


class Span(NamedTuple):
    """A price range."""

    lowest: float
    highest: float

    def __str__(self) -> str:
        return " to ".join(dict.fromkeys(f"{amount:.2f}" for amount in self))


@dataclass(frozen=True, kw_only=True)
class MonthlyCost:
    """A cluster's monthly cost at list prices, without VAT, traffic, snapshots and backups."""

    currency: str
    now: float
    other_pools: float = 0.0
    """The cost that `now` omits: of pools that are being removed, or are declared separately."""
    parts: Mapping[str, Span]
    """
    The cost after the next update, by category: servers, IPv4 addresses, load balancers, volumes.
    """
    nodes: Sequence[str]
    """
    The names of the nodes included in the cost. Nodes of a `WorkerPool` component that is declared
    outside the cluster's settings are excluded.
    """

    @property
    def total(self) -> Span:
        """
        The range of the total cost after the next update.

        The lower bound assumes the cheapest server types, with autoscaled pools at `autoscale.min`.
        The upper bound assumes the most expensive types and `autoscale.max`.
        """
        return _sum(self.parts.values())

    @property
    def summary(self) -> dict[str, Any]:
        """The cost as a JSON-serializable dict for `oxide plan`."""
        amounts = [self.now, *self.total]
        return {"currency": self.currency, "amounts": amounts, "nodes": self.nodes}


def monthly_cost(settings: Settings, catalogue: Catalogue) -> MonthlyCost | None:
    """
    Return the cluster's monthly cost, now and after the next update.

    Return None if `catalogue.billing` was not looked up, or if a price is unknown.
    """
    if (billing := catalogue.billing) is None:
        return None
    pools = {group.pool.name for group in groups(settings)}
    existing = [
        server for server in billing.servers if server.pool in pools or server.is_autoscaled
    ]
    api = settings.api
    balancers = billing.service_balancers
    if api.load_balancer != "none":
        balancers += billing.balancer_prices.get((api.load_balancer_type, settings.location), nan)
    sizes = _largest_sizes(settings, lambda group: max(_prices(group, catalogue)))
    parts = {
        "servers": _sum([*_servers(group, most, catalogue) for group, most in sizes]),
        "IPv4 addresses": _sum(_addresses(group, most, billing) for group, most in sizes),
        "load balancers": Span(balancers, balancers),
        "volumes": Span(billing.volumes, billing.volumes),
    }
    now = sum(current_cost(existing, catalogue, billing).values())
    with_all_pools = sum(current_cost(billing.servers, catalogue, billing).values())
    cost = MonthlyCost(
        currency=billing.currency,
        now=round(now, 2),
        other_pools=round(with_all_pools - now, 2),
        parts={name: span for name, span in parts.items() if span.highest},
        nodes=sorted(
            {server.node for server in existing}.union(*(g.names for g in groups(settings)))
        ),
    )
    return None if isnan(now + sum(cost.total)) else cost


def current_cost(
    servers: Sequence[BilledServer], catalogue: Catalogue, billing: Billing
) -> dict[str, float]:
    """
    Return the current monthly cost by category: `servers`, their IPv4 addresses, and the cluster's
    load balancers and volumes.
    """
    public = (server for server in servers if server.has_ipv4)
    return {
        "servers": sum(
            catalogue.prices.get((server.server_type, server.location), nan) for server in servers
        ),
        "IPv4 addresses": sum(
            billing.address_prices.get(server.location, nan) for server in public
        ),
        "load balancers": billing.api_balancer + billing.service_balancers,
        "volumes": billing.volumes,
    }


def announcement(settings: Settings, catalogue: Catalogue, cost: MonthlyCost | None) -> str:
    """
    Return the message that a preview shows about new servers, the cost and the required quota.

    Return "" if `cost` is None, or if the update creates no server and changes no server type.
    """
    if cost is None or not catalogue.has_orders:
        return ""
    new = Counter[str]()
    for group in groups(settings):
        kind, *fallbacks = _types(group, catalogue)
        if fallbacks:
            kind += f" (if refused: {' or '.join(fallbacks)})"
        new[kind] += len(group.names - catalogue.servers)
    listed = ", ".join(f"{count} {kind}" for kind, count in new.items() if count)
    parts = ", ".join(f"{name} {span}" for name, span in cost.parts.items())
    amount = f"{cost.total} {cost.currency} without VAT ({parts}){_comparison(cost)}"
    sentences = [
        listed and f"new servers: {listed}",
        # `oxide plan` prints the cost in a line of its own.
        "" if PLAN_DATA in os.environ else f"Monthly cost of the cluster: {amount}",
        f"The limits of the Hetzner project must allow {_needs(settings, catalogue)}",
    ]
    return ". ".join(filter(None, sentences))


def _comparison(cost: MonthlyCost) -> str:
    before = cost.now + cost.other_pools
    if not before or isnan(before):
        return ""
    text = f", compared with {before:.2f} before"
    if cost.other_pools:
        # The settings do not show whether such a pool goes or stays.
        text += f", including {cost.other_pools:.2f} for pools that these settings do not list"
    return text


def _needs(settings: Settings, catalogue: Catalogue) -> str:
    """
    Return the Hetzner quota that the cluster needs at its maximum size, as a phrase such as "6
    servers, 24 cores and 12 primary IPs".
    """

    def most_cores(group: Group) -> int:
        return max(catalogue.cores.get(name, 0) for name in _types(group, catalogue))

    servers = cores = addresses = 0
    for group, most in _largest_sizes(settings, most_cores):
        servers += most
        cores += most * most_cores(group)
        addresses += most * group.is_public * (1 + settings.network.ipv6)
    balancer = ", and a load balancer" if settings.api.load_balancer != "none" else ""
    compute = f"{counted(servers, 'server')}, {counted(cores, 'core')}"
    return f"{compute} and {counted(addresses, 'primary IP')}{balancer}"


def _largest_sizes(settings: Settings, weight: Callable[[Group], float]) -> list[tuple[Group, int]]:
    """Grow the autoscaled pools, heaviest first, as far as the autoscaler's node limit allows."""
    ordered = sorted(groups(settings), key=weight, reverse=True)
    room = max(0, settings.node_limit - sum(group.pool.least for group in ordered))
    sizes = []
    for group in ordered:
        growth = min(room, group.pool.most - group.pool.least)
        room -= growth
        sizes.append((group, group.pool.least + growth))
    return sizes


def _prices(group: Group, catalogue: Catalogue) -> list[float]:
    location = group.pool.location
    return [catalogue.prices.get((name, location), nan) for name in _types(group, catalogue)]


def _types(group: Group, catalogue: Catalogue) -> list[str]:
    """Return the server types that a new server of a group can get, including fallbacks."""
    own = group.pool.server_type
    pool = group.pool
    return catalogue.orderable(own, pool.fallback_types, pool.location) or [own]


def _servers(group: Group, most: int, catalogue: Catalogue) -> Iterator[Span]:
    pool = group.pool
    possible = _prices(group, catalogue)
    cheapest, dearest = min(possible), max(possible)
    if pool.autoscale:
        yield Span(pool.autoscale.min * cheapest, most * dearest)
    for name in group.names:
        if (current := catalogue.types_in_use.get(name)) is None:
            yield Span(cheapest, dearest)
        else:
            server_type = current if current in pool.fallback_types else pool.server_type
            kept = catalogue.prices.get((server_type, pool.location), nan)
            yield Span(kept, kept)


def _addresses(group: Group, most: int, billing: Billing) -> Span:
    pool = group.pool
    if not (group.is_public and most):
        return Span(0, 0)
    price = billing.address_prices.get(pool.location, nan)
    return Span(pool.least * price, most * price)


def _sum(spans: Iterable[Span]) -> Span:
    lowest, highest = zip(Span(0, 0), *spans, strict=True)
    return Span(round(sum(lowest), 2), round(sum(highest), 2))


def worker_prices(settings: Settings, catalogue: Catalogue) -> dict[str, float]:
    """
    Return the monthly price of one worker, including its public IPv4 address if it has one.

    Each key is a server type and a location, such as `cx33 fsn1`.
    """
    is_billed = catalogue.billing and settings.network.public_workers
    addresses = catalogue.billing.address_prices if catalogue.billing and is_billed else {}
    return {
        f"{kind} {location}": price + addresses.get(location, 0)
        for (kind, location), price in catalogue.prices.items()
    }
