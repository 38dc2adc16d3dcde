"""
Looks up Hetzner's prices for IP addresses, load balancers and volumes, and the cost of a cluster's
existing load balancers and volumes. Server prices are looked up elsewhere.
"""

from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Network
from math import nan
from typing import Any, NamedTuple

from hcloud import Client
from hcloud.load_balancers import BoundLoadBalancer
from hcloud.servers import BoundServer

from oxide_components.common.facts import naming
from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL

from .balancer_owner import Owner, balancer_owner


class BilledServer(NamedTuple):
    """
    The properties of one of the cluster's existing servers that are needed to calculate its cost.
    """

    node: str
    pool: str
    server_type: str
    location: str
    has_ipv4: bool = True
    is_autoscaled: bool = False


@dataclass(frozen=True, kw_only=True)
class Billing:
    """Prices and current costs, per month and without VAT. NaN means that no price is listed."""

    currency: str
    servers: Sequence[BilledServer] = ()
    address_prices: Mapping[str, float] = field(default_factory=dict)
    """The monthly price of an IPv4 address, by location."""
    balancer_prices: Mapping[tuple[str, str], float] = field(default_factory=dict)
    """The monthly price of a load balancer, by (type, location)."""
    gigabyte_price: float = nan
    """The monthly price of one GB of a volume."""
    api_balancer: float = 0.0
    service_balancers: float = 0.0
    """The monthly cost of all load balancers that the cloud controller has created."""
    volumes: float = 0.0
    """The monthly cost of all volumes that the CSI driver has created."""
    volume_ids: Set[str] = frozenset()


def billed_server(server: BoundServer) -> BilledServer:
    """Convert a server from the hcloud client to a `BilledServer`."""
    return BilledServer(
        node=naming.node_name(server.name, server.labels),
        pool=server.labels.get(naming.LABEL_POOL, ""),
        server_type=server.server_type.name,
        location=server.location.name,
        has_ipv4=bool(server.public_net and server.public_net.ipv4),
        is_autoscaled=naming.NODE_GROUP_LABEL in server.labels,
    )


def look_up_prices(client: Client) -> Billing:
    """Query Hetzner's price list."""
    # Hetzner's client has no call for it.
    pricing = client.request(method="GET", url="/pricing")["pricing"]
    addresses = (price for price in pricing["primary_ips"] if price["type"] == "ipv4")
    return Billing(
        currency=pricing["currency"],
        address_prices=next(map(_monthly, addresses), {}),
        balancer_prices={
            (kind["name"], location): price
            for kind in pricing["load_balancer_types"]
            for location, price in _monthly(kind).items()
        },
        gigabyte_price=float(pricing["volume"]["price_per_gb_month"]["net"]),
    )


def look_up_billing(
    client: Client, cluster: str, subnet: IPv4Network, servers: Sequence[BoundServer]
) -> Billing:
    """
    Query Hetzner's price list, and the cluster's load balancers and volumes.

    `subnet` is the worker subnet, which contains the load balancers of Services.
    """
    prices = look_up_prices(client)

    def price_of(balancers: Iterable[BoundLoadBalancer]) -> float:
        offers = (
            (balancer.load_balancer_type.name, balancer.location.name) for balancer in balancers
        )
        return sum(prices.balancer_prices.get(offer, nan) for offer in offers)

    balancers = client.load_balancers.get_all() if servers else []
    selector = f"{naming.LABEL_CLUSTER}={cluster}"
    volumes = client.volumes.get_all(label_selector=selector) if servers else []
    return replace(
        prices,
        servers=[billed_server(server) for server in servers],
        api_balancer=price_of(
            balancer
            for balancer in balancers
            if balancer.labels.get(naming.LABEL_CLUSTER) == cluster
        ),
        service_balancers=price_of(_of_services(client, balancers, subnet, servers)),
        volumes=prices.gigabyte_price * sum(volume.size for volume in volumes),
        volume_ids={str(volume.id) for volume in volumes},
    )


def _monthly(kind: Mapping[str, Any]) -> dict[str, float]:
    return {price["location"]: float(price["price_monthly"]["net"]) for price in kind["prices"]}


def _of_services(
    client: Client,
    balancers: Sequence[BoundLoadBalancer],
    subnet: IPv4Network,
    servers: Sequence[BoundServer],
) -> list[BoundLoadBalancer]:
    """Return those of the cluster's Services, including the unsure ones."""
    if not any(SERVICE_LABEL in balancer.labels for balancer in balancers):
        return []
    own_ids = {server.id for server in servers}
    others = [server for server in client.servers.get_all() if server.id not in own_ids]
    networks = {link.network.id for server in servers for link in server.private_net or ()}
    return [
        balancer
        for balancer in balancers
        for network in networks
        if balancer_owner(balancer, network, [str(subnet)], others) is not Owner.FOREIGN
    ]
