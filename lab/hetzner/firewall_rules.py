"""Parses and validates the firewall rules in a request."""

import ipaddress
import re

from lab.hetzner.bodies import Body
from lab.hetzner.store import Record

MAX_RULES = 50
MAX_CIDRS = 100
MAX_EFFECTIVE_RULES = 500
"""Maximum effective rules per firewall. A rule counts once for each of its CIDRs."""

_ANY_PORT = "any"
_PORT = re.compile(r"\d{1,5}(-\d{1,5})?")
_WITH_PORTS = ("tcp", "udp")


def _ranges(body: Body, name: str) -> list[str]:
    """The canonical form of the CIDR blocks of a field."""
    texts = body.strings(name) or []
    if len(texts) > MAX_CIDRS:
        body.fail(name, f"has more than {MAX_CIDRS} entries")
    ranges = []
    for text in texts:
        try:
            address, _, length = text.partition("/")
            ranges.append(str(ipaddress.ip_network((address, int(length)))))
        except ValueError:
            body.fail(name, f"'{text}' is not a CIDR block without host bits")
    return ranges


def _check_port(body: Body, protocol: str | None, port: str | None) -> None:
    if protocol in _WITH_PORTS:
        if port is None:
            body.fail("port", f"is required for protocol {protocol}")
            return
        if port == _ANY_PORT:
            return
        bounds = [int(text) for text in port.split("-")] if _PORT.fullmatch(port) else [0]
        if not all(1 <= bound <= 65535 for bound in bounds) or bounds != sorted(bounds):
            body.fail("port", f"'{port}' is neither a port nor a range of ports nor '{_ANY_PORT}'")
    elif port is not None and protocol is not None:
        body.fail("port", f"is not allowed for protocol {protocol}")


def read_rules(body: Body, *, required: bool = False) -> list[Record]:
    """Parse the `rules` of a request. Problems are recorded in the body."""
    items = body.children("rules", required=required)
    if len(items) > MAX_RULES:
        body.fail("rules", f"has more than {MAX_RULES} entries")
    rules = [_rule(item) for item in items]
    if sum(len(r["source_ips"]) + len(r["destination_ips"]) for r in rules) > MAX_EFFECTIVE_RULES:
        body.fail("rules", f"stand for more than {MAX_EFFECTIVE_RULES} effective rules")
    return rules


def _rule(body: Body) -> Record:
    direction = body.text("direction", required=True, choices=("in", "out"))
    protocol = body.text("protocol", required=True, choices=("tcp", "udp", "icmp", "esp", "gre"))
    port = body.text("port")
    _check_port(body, protocol, port)
    description = body.text("description", maximum=255)
    sources = _ranges(body, "source_ips")
    destinations = _ranges(body, "destination_ips")
    if direction is not None:
        needed, other = ("source_ips", "destination_ips")[:: 1 if direction == "in" else -1]
        cidrs = {"source_ips": sources, "destination_ips": destinations}
        if not cidrs[needed] and not body.has(needed):
            body.fail(needed, f"is required for direction {direction}")
        elif not cidrs[needed]:
            body.fail(needed, "must not be empty")
        if cidrs[other]:
            body.fail(other, f"is not allowed for direction {direction}")
    return {
        "direction": direction,
        "protocol": protocol,
        "port": port,
        "source_ips": sources,
        "destination_ips": destinations,
        "description": description,
    }
