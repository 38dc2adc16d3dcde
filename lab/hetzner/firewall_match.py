"""Determines which firewalls apply to which servers."""

from ipaddress import ip_address, ip_network

from lab.hetzner.labels import parse_selector
from lab.hetzner.store import Record, Store

MAX_FIREWALLS_PER_SERVER = 5


def has_public_net(store: Store, server: Record) -> bool:
    """Whether the server has a public interface."""
    return any(store.where("primary_ip", assignee_id=server["id"]))


def is_selected(store: Store, selector: str, server: Record) -> bool:
    """Whether a firewall with this label selector applies to the server."""
    return has_public_net(store, server) and parse_selector(selector)(server["labels"])


def firewalls_of(store: Store, server: Record) -> list[Record]:
    """The firewalls that apply to the server. A selector skips a full server without an error."""
    direct = []
    selecting = []
    for firewall in store.all("firewall"):
        targets = firewall["applied_to"]
        selectors = (t["label_selector"]["selector"] for t in targets if t["type"] != "server")
        if {"type": "server", "server": {"id": server["id"]}} in targets:
            direct.append(firewall)
        elif any(is_selected(store, selector, server) for selector in selectors):
            selecting.append(firewall)
    return [*direct, *selecting][:MAX_FIREWALLS_PER_SERVER]


def servers_of(store: Store, firewall: Record) -> list[int]:
    """The IDs of the servers that the firewall applies to."""
    return [s["id"] for s in store.all("server") if firewall in firewalls_of(store, s)]


def admits(store: Store, server: Record, port: int, source: str) -> bool:
    """Whether the server's firewalls let a TCP connection in."""
    firewalls = firewalls_of(store, server)
    rules = (rule for firewall in firewalls for rule in firewall["rules"])
    cidrs = (cidr for rule in rules if _has_tcp_port(rule, port) for cidr in rule["source_ips"])
    return not firewalls or any(ip_address(source) in ip_network(cidr) for cidr in cidrs)


def _has_tcp_port(rule: Record, port: int) -> bool:
    if rule["protocol"] != "tcp":
        return False
    first, _, last = rule["port"].partition("-")
    return first == "any" or int(first) <= port <= int(last or first)
