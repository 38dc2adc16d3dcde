"""Read-only endpoints: locations, types, ISOs, prices."""

from collections.abc import Callable

from lab.hetzner import catalog, stock
from lab.hetzner.api import Call, Handler, Reply, Route
from lab.hetzner.errors import ApiError, not_found
from lab.hetzner.paging import Record
from lab.hetzner.project import Project

_DATACENTERS_GONE = "https://docs.hetzner.cloud/changelog#2026-06-02-datacenters-deprecated"


def _list_and_get_routes(
    path: str, key: str, records_of: Callable[[Project], dict[str, Record]]
) -> list[Route]:
    plural = path.lstrip("/")

    def list_records(call: Call) -> Reply:
        records = list(records_of(call.project).values())
        return call.listing(plural, records, dict, sort=("id", "name"), exact=("architecture",))

    def get_record(call: Call) -> Reply:
        record = catalog.lookup(records_of(call.project), str(call.params["id"]))
        if record is None:
            raise not_found(key, call.params["id"])
        return Reply(200, {key: record})

    return [Route("GET", path, list_records), Route("GET", path + "/{id:int}", get_record)]


def _gone(announcement: str) -> Callable[[Call], Reply]:
    def handler(_: Call) -> Reply:
        details = {"announcement": announcement}
        message = "API functionality was removed"
        raise ApiError(410, "deprecated_api_endpoint", message, details)

    return handler


def _pricing(call: Call) -> Reply:
    def price_list(kinds: dict[str, Record]) -> list[Record]:
        return [{name: kind[name] for name in ("id", "name", "prices")} for kind in kinds.values()]

    def per_location(monthly: float) -> list[Record]:
        return [
            {
                "location": location,
                "price_hourly": catalog.price(monthly / 624),
                "price_monthly": catalog.price(monthly),
            }
            for location in catalog.LOCATIONS
        ]

    addresses = (("ipv4", 0.5), ("ipv6", 0.0))
    pricing = {
        "currency": "EUR",
        "vat_rate": "19.000000",
        "image": {"price_per_gb_month": catalog.price(0.011)},
        "floating_ip": {"price_monthly": catalog.price(3.0)},
        "floating_ips": [
            {"type": version, "prices": per_location(price)}
            for version, price in (("ipv4", 3.0), ("ipv6", 1.0))
        ],
        "primary_ips": [
            {"type": version, "prices": per_location(price)} for version, price in addresses
        ],
        "traffic": {"price_per_tb": catalog.price(0.0)},
        "server_backup": {"percentage": "20.000000"},
        "volume": {"price_per_gb_month": catalog.price(0.044)},
        "server_types": price_list(stock.server_types(call.project)),
        "load_balancer_types": price_list(catalog.LOAD_BALANCER_TYPES),
    }
    return Reply(200, {"pricing": pricing})


_no_datacenters: Handler = _gone(_DATACENTERS_GONE)

ROUTES = [
    *_list_and_get_routes("/locations", "location", lambda _: catalog.LOCATIONS),
    *_list_and_get_routes("/server_types", "server_type", stock.listed_types),
    *_list_and_get_routes(
        "/load_balancer_types", "load_balancer_type", lambda _: catalog.LOAD_BALANCER_TYPES
    ),
    *_list_and_get_routes("/isos", "iso", lambda _: catalog.ISOS),
    Route("GET", "/datacenters", _no_datacenters),
    Route("GET", "/datacenters/{id:int}", _no_datacenters),
    Route("GET", "/pricing", _pricing),
]
