"""Queries Hetzner for the locations, server types and resources that validation needs."""

import os
from collections.abc import Iterable, Mapping, Sequence, Set
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from ipaddress import IPv4Address, IPv4Network
from math import inf
from typing import Any

from hcloud import Client
from hcloud.load_balancers import BoundLoadBalancer
from hcloud.networks import BoundNetwork
from hcloud.server_types import BoundServerType
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.billing import Billing, look_up_billing
from oxide_components.clients.hetzner.client import by_id, hetzner_client
from oxide_components.common.facts.hetzner_limits import (
    MIN_CONTROL_PLANE,
    MIN_WORKER,
    SERVICE_LABEL,
    ZONES,
    alternatives,
)
from oxide_components.common.facts.naming import LABEL_CLUSTER, LABEL_POOL, PLAN_DATA, node_name

from .pool_layout import groups, server_names
from .schema.invalid_values import known
lazy from .schema.settings import Settings

TIMEOUT = 10.0
"""The total timeout in seconds for all Hetzner API requests of one `Hetzner.look` call."""


@dataclass(frozen=True, kw_only=True)
class ExistingNetwork:
    """The existing Hetzner network that `network.id` refers to."""

    range: IPv4Network
    subnets: Mapping[IPv4Network, str]
    """The network zone of each subnet, by CIDR."""
    routes: Mapping[IPv4Network, IPv4Address] = frozendict()
    """The gateway of each route, by the route's destination CIDR."""
    occupants: Mapping[IPv4Address, str] = frozendict()
    """
    The names of the servers and load balancers in the network that do not belong to this cluster,
    by IP address.

    Empty once the cluster has servers or placement groups (`begun`).
    """
    begun: bool = False
    """Whether creation of the cluster has begun: it already has servers or placement groups."""

    @property
    def routed_ranges(self) -> list[IPv4Network]:
        """The destinations of all routes but the default route. No subnet may overlap them."""
        return [destination for destination in self.routes if destination.prefixlen]


@dataclass(frozen=True, kw_only=True)
class ExistingImage:
    """The existing Hetzner image that `talos.image` refers to."""

    status: str
    """Hetzner's status of the image. Servers can boot from it once it is `available`."""
    architecture: str


@dataclass(frozen=True, kw_only=True)
class Catalogue:
    """The locations and server types that Hetzner offers, and the cluster's existing resources."""

    locations: Mapping[str, str]
    """Network zone of each location."""
    server_types: Mapping[str, Mapping[str, datetime | None]]
    """
    Maps each server type to the locations that offer it, and each location to the time from which
    Hetzner no longer sells the type there. The time is None if the type is not deprecated there.
    """
    sold_out: Set[tuple[str, str]] = frozenset()
    """
    The (server type, location) pairs that Hetzner lists as unavailable. Creating such a server may
    succeed nevertheless.
    """
    cores: Mapping[str, int] = frozendict()
    """Cores of each server type."""
    memory: Mapping[str, float] = frozendict()
    """Memory of each server type, in GB."""
    prices: Mapping[tuple[str, str], float] = frozendict()
    """The monthly price without VAT, by server type and location."""
    has_orders: bool = False
    """Whether the settings require new servers or a change of server type."""
    billing: Billing | None = None
    """
    Hetzner's prices and the cluster's current costs. They are only looked up if `has_orders` is
    true, or for `oxide plan`.
    """
    load_balancer_types: Set[str] = frozenset()
    """The names of all Hetzner load balancer types. Empty if `api.loadBalancer` is `none`."""
    servers: frozenset[str] = frozenset()
    """The names of the cluster's nodes whose servers already exist at Hetzner."""
    types_in_use: Mapping[str, str] = frozendict()
    """The current server type of each node, by node name."""
    unused_addresses: Mapping[str, str] = frozendict()
    """
    Maps the name of a control plane to the location of its primary IP, if that IP still exists but
    the control plane has no server.
    """
    without_ipv6: Set[str] = frozenset()
    """The names of the nodes whose servers have no public IPv6 network."""
    network: ExistingNetwork | None = None
    """The network of `network.id`, or None if it does not exist or the setting is not set."""
    image: ExistingImage | None = None
    """The image of `talos.image`, or None if it does not exist or the setting is not an ID."""

    def end_reason(self, server_type: str, location: str) -> str | None:
        """Return why a server type cannot be ordered, now or from an announced date."""
        if not (ends := self.server_types.get(server_type)):
            return "does not exist at Hetzner"
        if location not in ends:
            return f"is not available in {location}"
        if not (end := ends[location]):
            return None
        if self.is_offered(server_type, location):
            return f"can be ordered in {location} until {end:%Y-%m-%d} only"
        return f"can no longer be ordered in {location} since {end:%Y-%m-%d}"

    def successors(self, server_type: str, location: str) -> list[str]:
        """Return the types that can stand in for one and have no end, the cheapest first."""
        lasting = [
            other
            for other in alternatives(server_type, self.server_types)
            if self.can_stand_in(other, server_type)
            and self.is_large_enough(other, is_control_plane=True)
            and not self.end_reason(other, location)
        ]
        return sorted(lasting, key=lambda other: self.prices.get((other, location), inf))

    def can_autoscale(self, types: Sequence[str], location: str) -> bool:
        """
        Return whether the autoscaler can order one of these types.

        The autoscaler fails in every loop if Hetzner does not know one of its types.
        """
        are_known = self.server_types.keys() >= set(types)
        return are_known and bool(self.orderable(types[0], types[1:], location))

    def is_offered(self, server_type: str, location: str) -> bool:
        """Return whether Hetzner offers a server type in a location, even if it is sold out."""
        ends = self.server_types.get(server_type, {})
        return location in ends and not ((end := ends[location]) and end <= datetime.now(UTC))

    def is_available(self, server_type: str, location: str) -> bool:
        """Return whether Hetzner offers a server type in a location and lists it as in stock."""
        is_listed = (server_type, location) not in self.sold_out
        return is_listed and self.is_offered(server_type, location)

    def is_large_enough(self, server_type: str, *, is_control_plane: bool) -> bool:
        """
        Return whether a server type has the minimum cores and memory for a control plane or a
        worker.

        Return True if the size of the type is unknown.
        """
        cores, memory = MIN_CONTROL_PLANE if is_control_plane else MIN_WORKER
        has_cores = self.cores.get(server_type, cores) >= cores
        return has_cores and self.memory.get(server_type, memory) >= memory

    def can_stand_in(self, fallback: str, server_type: str) -> bool:
        """Return whether the type `fallback` has at least as much memory as `server_type`."""
        return self.memory.get(fallback, 0) >= self.memory.get(server_type, 0)

    def available_fallbacks(self, server_type: str, location: str) -> list[str]:
        """Return the types that are listed as available and can stand in for `server_type`."""
        return [
            fallback
            for fallback in alternatives(server_type, self.server_types)
            if self.can_stand_in(fallback, server_type) and self.is_available(fallback, location)
        ]

    def orderable(
        self, server_type: str, fallback_types: Sequence[str], location: str
    ) -> list[str]:
        """
        Return the server types that a new server in `location` can get, in order of preference.

        These are `server_type` and the fallback types with at least as much memory, if Hetzner
        offers them there. The stock list has no say, because it is often wrong.
        """
        return [
            candidate
            for candidate in dict.fromkeys((server_type, *fallback_types))
            if self.can_stand_in(candidate, server_type) and self.is_offered(candidate, location)
        ]


@dataclass(frozen=True, kw_only=True)
class Hetzner(Account):
    """A Hetzner account against which the settings are validated."""

    def look(self, settings: Settings, earlier: Catalogue | None = None) -> Catalogue | None:
        """
        Query Hetzner for the server types, locations and resources needed to validate `settings`.

        Return None if the API token is still unknown, as it can be in a preview. Errors of the
        hcloud client are not caught.

        If `earlier` is given, only the network and the image that it lacks are queried. The run may
        already have created subnets, which a new query would report as in use.
        """
        if not self.is_known:
            return None
        client = hetzner_client(self.token, self.endpoint, timeout=TIMEOUT, in_all=True)
        return _with_network_and_image(client, settings, earlier or _look(client, settings))


def _look(client: Client, settings: Settings) -> Catalogue:
    cluster = known(lambda: settings.cluster_name, "")
    own: frozenset[str] = known(lambda: server_names(settings), frozenset[str]())
    has_balancer = known(lambda: settings.api.load_balancer != "none", False)
    # Send the requests in parallel: their latency dominates the lookup.
    with ThreadPoolExecutor() as threads:
        types = threads.submit(client.server_types.get_all)
        zones = threads.submit(client.locations.get_all)
        servers = client.servers.get_all(label_selector=f"{LABEL_CLUSTER}={cluster}")
    server_types = types.result()
    locations = zones.result()
    nodes = {node_name(server.name, server.labels): server for server in servers}
    has_new = own - nodes.keys()
    has_orders = known(lambda: _has_orders(settings, nodes), False)
    billing = None
    if has_orders or PLAN_DATA in os.environ:
        billing = known(
            lambda: look_up_billing(client, cluster, settings.network.worker_subnet, servers), None
        )
    selector = f"{LABEL_CLUSTER}={cluster}"
    addresses = client.primary_ips.get_all(label_selector=selector) if has_new else ()
    balancers = client.load_balancer_types.get_all() if has_balancer else ()
    return replace(
        catalogue_of(server_types, servers),
        # A location that Hetzner no longer lists keeps its zone, and offers no server type.
        locations={**ZONES, **{location.name: location.network_zone for location in locations}},
        has_orders=has_orders,
        billing=billing,
        load_balancer_types={balancer.name for balancer in balancers},
        servers=frozenset(nodes),
        types_in_use={name: server.server_type.name for name, server in nodes.items()},
        unused_addresses={
            name: address.location.name
            for address in addresses
            if address.assignee_id is None
            and (name := node_name(address.name, address.labels)) in has_new
        },
        without_ipv6={
            name
            for name, server in nodes.items()
            if not (server.public_net and server.public_net.ipv6)
        },
    )


def _with_network_and_image(client: Client, settings: Settings, catalogue: Catalogue) -> Catalogue:
    network_id = None if catalogue.network else known(lambda: settings.network.id, None)
    if network := by_id(client.networks, network_id):
        cluster = known(lambda: settings.cluster_name, "")
        catalogue = replace(
            catalogue, network=_network(client, network, cluster, begun=bool(catalogue.servers))
        )
    image_id = None if catalogue.image else known(lambda: settings.talos.image_id, None)
    if image := by_id(client.images, image_id):
        existing = ExistingImage(status=image.status, architecture=image.architecture)
        catalogue = replace(catalogue, image=existing)
    return catalogue


def catalogue_of(
    server_types: Sequence[BoundServerType], servers: Iterable[BoundServer] = ()
) -> Catalogue:
    """
    Build a `Catalogue` from the server type objects of the hcloud client.

    The result has their availability, sizes and prices, but no network zones and none of the
    cluster's resources. `servers` tell the sizes and prices of types that Hetzner no longer lists.
    """
    sized = [*(server.server_type for server in servers), *server_types]
    offers = [
        (server_type.name, offer)
        for server_type in server_types
        for offer in server_type.locations or ()
    ]
    return Catalogue(
        locations={},
        server_types={
            server_type.name: {
                offer.location.name: (
                    offer.deprecation.unavailable_after if offer.deprecation else None
                )
                for offer in server_type.locations or ()
            }
            for server_type in server_types
        },
        sold_out={
            (name, offer.location.name) for name, offer in offers if offer.available is False
        },
        cores={server_type.name: server_type.cores for server_type in sized},
        memory={server_type.name: server_type.memory for server_type in sized},
        prices={
            (server_type.name, price["location"]): float(price["price_monthly"]["net"])
            for server_type in sized
            for price in server_type.prices or ()
        },
    )


def _has_orders(settings: Settings, nodes: Mapping[str, Any]) -> bool:
    for _, pool, names, *_ in groups(settings):
        types = (pool.server_type, *pool.fallback_types)
        if any(name not in nodes or nodes[name].server_type.name not in types for name in names):
            return True
        members = sum(server.labels.get(LABEL_POOL) == pool.name for server in nodes.values())
        if pool.autoscale and members < pool.autoscale.min:
            return True
    return False


def _network(
    client: Client, network: BoundNetwork, cluster: str, *, begun: bool
) -> ExistingNetwork:
    """
    Convert a network of the hcloud client to an `ExistingNetwork`.

    `begun` is whether the cluster already has servers.
    """
    routes = {
        IPv4Network(route.destination, strict=False): IPv4Address(route.gateway)
        for route in network.routes or ()
    }
    own = f"{LABEL_CLUSTER}={cluster}"
    # A cluster that has lost all its servers still has its subnets and routes in the network. Its
    # placement groups show that it is not a new cluster.
    begun = begun or bool(client.placement_groups.get_all(label_selector=own))
    occupants: dict[IPv4Address, str] = {}
    if not begun:
        servers = client.servers.get_all() if network.servers else []
        balancers = client.load_balancers.get_all()
        members: list[BoundServer | BoundLoadBalancer] = [*servers, *balancers]
        for member in members:
            labels = member.labels or {}
            # Skip load balancers of Services: they have no cluster label, and may be left over from
            # this cluster.
            if labels.get(LABEL_CLUSTER) != cluster and SERVICE_LABEL not in labels:
                links = (link for link in member.private_net or () if link.network.id == network.id)
                occupants |= {IPv4Address(link.ip): str(member.name) for link in links}
    return ExistingNetwork(
        range=IPv4Network(network.ip_range),
        subnets={
            IPv4Network(subnet.ip_range): str(subnet.network_zone)
            for subnet in network.subnets or ()
        },
        routes=routes,
        occupants=occupants,
        begun=begun,
    )
