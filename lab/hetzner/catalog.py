"""Hetzner's locations and types. All locations use the EU prices of June 2026."""

from typing import Any

from lab.hetzner.paging import Record

EU = ("fsn1", "nbg1", "hel1")
US = ("ash", "hil")
SIN = ("sin",)
EVERYWHERE = EU + US + SIN

_VAT = 1.19


def _location(
    key: int, name: str, country: str, city: str, latitude: float, longitude: float, zone: str
) -> Record:
    return {
        "id": key,
        "name": name,
        "description": f"{city} DC Park 1" if zone == "eu-central" else city,
        "country": country,
        "city": city,
        "latitude": latitude,
        "longitude": longitude,
        "network_zone": zone,
    }


LOCATIONS: dict[str, Record] = {
    location["name"]: location
    for location in (
        _location(1, "fsn1", "DE", "Falkenstein", 50.47612, 12.370071, "eu-central"),
        _location(2, "nbg1", "DE", "Nuremberg", 49.452102, 11.076665, "eu-central"),
        _location(3, "hel1", "FI", "Helsinki", 60.169855, 24.938379, "eu-central"),
        _location(4, "ash", "US", "Ashburn, VA", 39.045821, -77.487073, "us-east"),
        _location(5, "hil", "US", "Hillsboro, OR", 45.54222, -122.951924, "us-west"),
        _location(6, "sin", "SG", "Singapore", 1.283333, 103.833333, "ap-southeast"),
    )
}

ZONES = sorted({location["network_zone"] for location in LOCATIONS.values()})


def price(net: float, digits: int = 4) -> dict[str, str]:
    """A price as the API writes it, in euros."""
    return {"net": f"{net:.{digits}f}", "gross": f"{net * _VAT:.{digits}f}"}


def _prices(monthly: float, locations: tuple[str, ...]) -> list[dict[str, Any]]:
    return [
        {
            "location": location,
            "price_hourly": price(monthly / 624),
            "price_monthly": price(monthly),
            "included_traffic": 20 * 1024**4 if location in EU else 1024**4,
            "price_per_tb_traffic": price(1.0 if location in EU else 7.4),
        }
        for location in locations
    ]


_ANNOUNCED_2024 = {"announced": "2024-06-06T08:00:00Z", "unavailable_after": "2024-09-06T08:00:00Z"}
ANNOUNCED_2025 = {"announced": "2025-10-16T06:00:00Z", "unavailable_after": "2025-12-31T23:59:59Z"}


def _server_type(
    key: int,
    name: str,
    size: tuple[int, float, int],
    monthly: float,
    locations: tuple[str, ...],
    *,
    retired: dict[str, str] | None = None,
    retired_in: tuple[str, ...] = (),
) -> Record:
    dedicated = name.startswith("ccx")
    arm = name.startswith("cax")
    category = "General Purpose" if dedicated else "Cost-Optimized"
    if name.startswith("cpx"):
        category = "Regular Performance"
    return {
        "id": key,
        "name": name,
        "description": name.upper(),
        "category": category,
        "cores": size[0],
        "memory": size[1],
        "disk": size[2],
        "deprecated": retired is not None and not retired_in,
        "prices": _prices(monthly, locations),
        "storage_type": "local",
        "cpu_type": "dedicated" if dedicated else "shared",
        "architecture": "arm" if arm else "x86",
        "included_traffic": 0,
        "deprecation": None if retired_in else retired,
        "locations": [
            {
                "id": LOCATIONS[location]["id"],
                "name": location,
                "recommended": retired is None,
                "available": retired is None or (bool(retired_in) and location not in retired_in),
                "deprecation": retired if not retired_in or location in retired_in else None,
            }
            for location in locations
        ],
    }


_OLD = _ANNOUNCED_2024
_RETIRED_IN_EU: dict[str, Any] = {"retired": ANNOUNCED_2025, "retired_in": EU}

SERVER_TYPES: dict[str, Record] = {
    kind["name"]: kind
    for kind in (
        _server_type(1, "cx11", (1, 2, 20), 3.29, EU, retired=_OLD),
        _server_type(3, "cx21", (2, 4, 40), 4.85, EU, retired=_OLD),
        _server_type(22, "cpx11", (2, 2, 40), 17.49, EVERYWHERE, **_RETIRED_IN_EU),
        _server_type(23, "cpx21", (3, 4, 80), 31.99, EVERYWHERE, **_RETIRED_IN_EU),
        _server_type(24, "cpx31", (4, 8, 160), 62.49, EVERYWHERE, **_RETIRED_IN_EU),
        _server_type(25, "cpx41", (8, 16, 240), 120.49, EVERYWHERE, **_RETIRED_IN_EU),
        _server_type(26, "cpx51", (16, 32, 360), 237.99, EVERYWHERE, **_RETIRED_IN_EU),
        _server_type(45, "cax11", (2, 4, 40), 5.99, EU),
        _server_type(93, "cax21", (4, 8, 80), 10.49, EU),
        _server_type(94, "cax31", (8, 16, 160), 20.99, EU),
        _server_type(95, "cax41", (16, 32, 320), 40.99, EU),
        _server_type(96, "ccx13", (2, 8, 80), 42.99, EVERYWHERE),
        _server_type(97, "ccx23", (4, 16, 160), 85.99, EVERYWHERE),
        _server_type(98, "ccx33", (8, 32, 240), 138.49, EVERYWHERE),
        _server_type(99, "ccx43", (16, 64, 360), 275.99, EVERYWHERE),
        _server_type(100, "ccx53", (32, 128, 600), 533.49, EVERYWHERE),
        _server_type(101, "ccx63", (48, 192, 960), 853.49, EVERYWHERE),
        _server_type(104, "cx22", (2, 4, 40), 3.79, EU, retired=ANNOUNCED_2025),
        _server_type(105, "cx32", (4, 8, 80), 6.80, EU, retired=ANNOUNCED_2025),
        _server_type(106, "cx42", (8, 16, 160), 16.40, EU, retired=ANNOUNCED_2025),
        _server_type(107, "cx52", (16, 32, 320), 32.40, EU, retired=ANNOUNCED_2025),
        _server_type(108, "cpx12", (1, 2, 40), 11.49, EU + SIN),
        _server_type(109, "cpx22", (2, 4, 80), 19.49, EU + SIN),
        _server_type(110, "cpx32", (4, 8, 160), 35.49, EU + SIN),
        _server_type(111, "cpx42", (8, 16, 320), 69.49, EU + SIN),
        _server_type(112, "cpx52", (12, 24, 480), 100.49, EU + SIN),
        _server_type(113, "cpx62", (16, 32, 640), 129.99, EU + SIN),
        _server_type(114, "cx23", (2, 4, 40), 5.49, EU),
        _server_type(115, "cx33", (4, 8, 80), 8.49, EU),
        _server_type(116, "cx43", (8, 16, 160), 15.99, EU),
        _server_type(117, "cx53", (16, 32, 320), 29.49, EU),
        # Its id, disk and price are estimates.
        _server_type(118, "cpx02", (1, 1, 20), 5.99, EU + SIN),
    )
}


def _balancer_type(
    key: int, name: str, connections: int, services: int, targets: int, monthly: float
) -> Record:
    return {
        "id": key,
        "name": name,
        "description": name.upper(),
        "max_connections": connections,
        "max_services": services,
        "max_targets": targets,
        "max_assigned_certificates": 10 if name == "lb11" else services,
        "deprecated": None,
        "deprecation": None,
        "prices": _prices(monthly, EVERYWHERE),
    }


LOAD_BALANCER_TYPES: dict[str, Record] = {
    kind["name"]: kind
    for kind in (
        _balancer_type(1, "lb11", 10_000, 5, 25, 5.39),
        _balancer_type(2, "lb21", 20_000, 15, 75, 16.40),
        _balancer_type(3, "lb31", 40_000, 30, 150, 32.90),
    )
}

ISOS: dict[str, Record] = {}
"""Empty, because nothing in the lab boots from an ISO."""


def lookup(records: dict[str, Record], reference: str) -> Record | None:
    """The entry with this name or id, or None."""
    by_id = (record for record in records.values() if str(record["id"]) == reference)
    return records.get(reference) or next(by_id, None)


def server_type(name: str) -> Record:
    """The server type of an existing server."""
    return SERVER_TYPES[name]


def zone_of(location: str) -> str:
    """The network zone that a location belongs to."""
    return str(LOCATIONS[location]["network_zone"])
