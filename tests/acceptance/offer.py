"""The server types that the run may order, with the price and the quota that cover all of them."""

from collections.abc import Iterable, Mapping
from math import ceil, inf
from typing import Any, NamedTuple

from hcloud import Client
from hcloud.servers import BoundServer

from oxide_components.cluster.hetzner.firmware import firmware_warning
from oxide_components.common.facts.hetzner_limits import ZONES
from oxide_components.errors import OxideError
from oxide_components.settings.catalogue import catalogue_of

from .settings import Options

TIME_LIMIT_HOURS = 4
"""The price covers one more hour, for the diagnosis and the destroy."""

_NODES = 5
_TRIAL_SERVERS = 2 * _NODES
_NODE_CORES = 4
_LATER_CORES = 8
_IMAGE_DISK = 80
"""The Talos image may come from a disk of this many GB, and then fits no smaller one."""

_NODE_TYPE_KEYS = ("controlPlaneServerType", "workerServerType", "fallbackServerTypes")


class Layout(NamedTuple):
    location: str
    control_plane_type: str
    worker_type: str

    @property
    def node_types(self) -> list[str]:
        return [self.control_plane_type] * 3 + [self.worker_type] * 2


class Offer:
    """The constructor reads Hetzner's price list, and orders nothing."""

    def __init__(self, cloud: Client, options: Options) -> None:
        self.options = options
        server_types = cloud.server_types.get_all()
        self._types = {server_type.name: server_type for server_type in server_types}
        self._catalogue = catalogue_of(server_types)
        self._pricing = cloud.request(method="GET", url="/pricing")["pricing"]
        location = options.settings.get("location", "nbg1")
        self._zone = [name for name in ZONES if ZONES[name] == ZONES.get(location)]
        self._locations = [location] if "location" in options.settings else self._zone
        self._configured_types = options.types(*_NODE_TYPE_KEYS)
        for name in (*self._configured_types, *options.later_types):
            if name not in self._types:
                raise OxideError(
                    f"{name} is not sold by Hetzner; remove it from ACCEPTANCE_SETTINGS or "
                    "ACCEPTANCE_OTHER_TYPE"
                )
        if not self.layouts():
            raise OxideError(
                f"Hetzner sells no suitable server type in {location}; change the location or the "
                "types in ACCEPTANCE_SETTINGS or ACCEPTANCE_OTHER_TYPE"
            )

    def layouts(self) -> list[Layout]:
        """Return the layouts to try, in order."""
        control_plane_types = self.options.types("controlPlaneServerType")
        worker_types = self.options.types("workerServerType")
        layouts = [
            Layout(location, next(iter(control_plane_types), name), next(iter(worker_types), name))
            for name in self._first_types() or worker_types
            for location in self._locations
            if location in self._zone
        ]
        return list(dict.fromkeys(layouts))

    def is_offered(self, name: str, location: str) -> bool:
        return self._catalogue.is_offered(name, location)

    def settings(self, layout: Layout) -> dict[str, str]:
        settings = {
            "location": layout.location,
            "controlPlaneServerType": layout.control_plane_type,
            "workerServerType": layout.worker_type,
        }
        # A trial reserves nothing, and the last server is ordered about an hour later.
        if not self._configured_types:
            successors = self._catalogue.successors(layout.worker_type, layout.location)
            fallbacks = [name for name in successors if name in self._first_types()]
            for index, name in enumerate(fallbacks):
                settings[f"fallbackServerTypes[{index}]"] = name
        return settings | self.options.stack_settings()

    def later_types(self, server: BoundServer, *, same_family: bool) -> list[str]:
        """Return the types to which the run may change a server, the cheapest first."""
        current = server.server_type
        return [
            name
            for name in self._affordable_types()
            if name != current.name
            and self._types[name].architecture == current.architecture
            and self._types[name].disk >= server.primary_disk_size
            and (firmware_warning(current.name, name, None) is None) == same_family
        ]

    def price(self, name: str) -> float:
        """Return the hourly price of a server and its IPv4 address."""
        address = next(
            ip_type for ip_type in self._pricing["primary_ips"] if ip_type["type"] == "ipv4"
        )
        return self._hourly(self._types[name].prices) + self._hourly(address["prices"])

    @property
    def trial_budget(self) -> float:
        """The part of the limit that the search for a layout may spend."""
        node_price = max(map(self.price, self._node_types()))
        return _TRIAL_SERVERS * node_price + sum(map(self.price, self.options.later_types))

    @property
    def limit(self) -> float:
        """The cost if every server has the most expensive type that it can get."""
        all_types = [*self._node_types(), *self._affordable_types(), *self.options.later_types]
        node_price = max(map(self.price, self._node_types()))
        cost = self._cost(TIME_LIMIT_HOURS + 1, node_price, max(map(self.price, all_types)))
        return ceil(10 * (cost + self.trial_budget)) / 10

    def estimate(self, layout: Layout) -> float:
        hourly = sum(map(self.price, layout.node_types))
        return hourly + self._cost(3, hourly / _NODES, hourly / _NODES)

    def text(self) -> str:
        first = self.layouts()[0]
        currency = self._pricing["currency"]
        node_cores = max(self._types[name].cores for name in self._node_types())
        later_types = self.options.later_types or self._affordable_types()
        later_cores = max(self._types[name].cores for name in later_types)
        # The type changes need one control plane, one worker and one trial server.
        cores = max(_NODES * node_cores, node_cores + 2 * later_cores)
        return (
            f"Servers: the first of {', '.join(self._node_types())} that Hetzner delivers in "
            f"{' or '.join(self._locations)}.\n"
            f"Quota: {_NODES} servers, up to {cores} cores, {2 * _NODES} primary IPs, "
            "2 load balancers, 2 snapshots and a volume of 10 GB.\n"
            "Network: this computer must stay awake, keep its IP address, and reach the TCP ports "
            "22, 80, 6443, 8080 and 50000.\n"
            f"Time: two to three hours. After {TIME_LIMIT_HOURS} hours, the run stops and destroys "
            "the cluster.\n"
            f"Price: about {self.estimate(first):.2f} {currency} with {first.worker_type}, and at "
            f"most {self.limit:.2f} {currency}, at list prices with VAT. If the destroy fails, "
            "billing continues until you finish it."
        )

    def _cost(self, hours: int, node_price: float, other_price: float) -> float:
        """Hetzner bills each started hour of each object."""
        changes = len(self.options.later_types) or 2
        # One worker is created twice, and Oxide orders a trial for each new server.
        node_hours = (_NODES - 1) * hours + 1 + (_NODES + 1)
        # The worker whose type changes, a trial for each change, and two attempts at two images.
        other_hours = hours + changes + 4
        verifications = 4 + changes
        # The test site gets a load balancer for the upgrade, and another for the scale-down.
        site_hours = hours + 1
        api_balancer = self.options.settings.get("api.loadBalancerType", "lb11").lower()
        balancers = {
            balancer["name"]: balancer["prices"]
            for balancer in self._pricing["load_balancer_types"]
        }
        # A volume of 10 GB for a day costs more than the run's volumes and snapshots.
        storage = 10 * float(self._pricing["volume"]["price_per_gb_month"]["gross"]) / 30
        return (
            node_hours * node_price
            + other_hours * other_price
            + hours * self._hourly(balancers.get(api_balancer, ()))
            + (verifications + site_hours) * self._hourly(balancers["lb11"])
            + storage
        )

    def _hourly(self, prices: Iterable[Mapping[str, Any]]) -> float:
        """Return the highest price in the zone, which `controlPlaneLocations` may span."""
        local = [price for price in prices if price["location"] in self._zone]
        return max((float(price["price_hourly"]["gross"]) for price in local), default=0)

    def _node_types(self) -> list[str]:
        names = [name for layout in self.layouts() for name in layout.node_types]
        return list(dict.fromkeys([*names, *self._configured_types]))

    def _affordable_types(self) -> list[str]:
        """Return the suitable types by price, up to the cheapest one with dedicated cores."""
        prices = {
            name: self.price(name)
            for name, server_type in self._types.items()
            if server_type.cores <= _LATER_CORES
            and server_type.disk >= _IMAGE_DISK
            and self._catalogue.is_large_enough(name, is_control_plane=True)
            and any(self.is_offered(name, location) for location in self._locations)
        }
        dedicated = [prices[name] for name in prices if self._types[name].cpu_type == "dedicated"]
        ceiling = min(dedicated, default=inf)
        return sorted((name for name in prices if prices[name] <= ceiling), key=self.price)

    def _first_types(self) -> list[str]:
        """Arm comes late, because it has only one family. Dedicated cores have their own quota."""
        later = [self._types[name] for name in self.options.later_types]
        configured = [self._types[name] for name in self.options.types(*_NODE_TYPE_KEYS[:2])]
        architectures = {server_type.architecture for server_type in later or configured} or {
            "x86",
            "arm",
        }
        candidates = [
            server_type
            for server_type in map(self._types.__getitem__, self._affordable_types())
            if server_type.cores <= _NODE_CORES
            and server_type.architecture in architectures
            and all(server_type.disk <= other.disk for other in later)
        ]
        candidates.sort(
            key=lambda server_type: (
                server_type.cpu_type == "dedicated",
                server_type.architecture == "arm",
            )
        )
        return [server_type.name for server_type in candidates]
