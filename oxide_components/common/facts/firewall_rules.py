"""
Builds the rules of a cluster's Hetzner firewalls.

On public IP addresses, the firewalls drop all inbound traffic that no rule allows. They do not
filter the private network. Oxide adds no rule for ICMP, because it checks whether a node is up
through the Talos and Kubernetes APIs, not with ping.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network, collapse_addresses, ip_network
from typing import Final, Literal

from .ports import KUBERNETES_API_PORT, TALOS_API_PORT

ANYWHERE: Final = ("0.0.0.0/0", "::/0")

DEFAULT_WORKER_INGRESS_PORTS: Final = (80, 443)
"""The TCP ports that are open to the internet on workers by default."""

Direction = Literal["in", "out"]
Protocol = Literal["tcp", "udp", "icmp", "esp", "gre"]

CLUSTER_PORTS: Final[dict[int, str]] = {
    TALOS_API_PORT: "the Talos API",
    50001: "Talos' trustd",
    KUBERNETES_API_PORT: "the Kubernetes API",
    2379: "etcd",
    2380: "etcd",
    # Metrics and health, since Talos 1.14.
    2383: "etcd",
    10250: "the kubelet",
}
"""
The TCP ports of a cluster's own services, each with the service's name for messages.

Oxide rejects firewall rules that open these ports to the whole internet. The setting
`api.allowPublic` permits such rules for the Kubernetes API and the Talos API.
"""

METRICS_PORTS: Final[dict[int, str]] = {
    2381: "etcd's metrics",
    9962: "Cilium's metrics",
    9963: "Cilium's metrics",
    9964: "Cilium's metrics",
    9965: "Hubble's metrics",
}
"""TCP ports on which nodes serve metrics without authentication."""

CURRENT: Final = "current"
"""
The keyword in the setting `adminCidrs` that stands for the public IP address of the machine that
runs Pulumi.
"""

FOR_ADMINISTRATORS: Final = " for administrators"
"""The end of the description of each rule for the CIDRs in `adminCidrs`."""

FOR_INGRESS: Final = "Ingress on port "
"""The start of the description of each rule for a port in `firewall.workerPorts`."""

FOR_CURRENT: Final = " for the current address"
"""
The end of the description of each rule for `current` in `adminCidrs`.

Never reword this or `FOR_ADMINISTRATORS`: a rule has no labels, so stored rules are found by them.
"""

FOR_APIS: Final = (FOR_ADMINISTRATORS, FOR_CURRENT)

OPEN_FIREWALL: Final = "pulumi up --target '**Firewall**'"
"""The command that updates only the firewalls. It works even if the cluster is unreachable."""

OPEN_FIREWALL_WITH_CHARTS: Final = "pulumi up --target '**oxide:index:Firewall$**' --skip-preview"
"""Charts fail even a targeted preview. Without one, the program's own firewalls must not match."""

_WIDE: Final = {4: 2**24, 6: 2**112}
"""
The size of an IPv4 /8 and of an IPv6 /16, by IP version. CIDRs that cover at least this many
addresses count as a large part of the internet, because no administrator's network is that large.
"""


@dataclass(frozen=True, order=True)
class Rule:
    """One rule of a Hetzner Cloud firewall."""

    direction: Direction
    protocol: Protocol
    port: str
    """
    A port number, a range such as `8000-8100`, or the word `any`. Empty for protocols without
    ports.
    """
    source_ips: tuple[str, ...]
    """The CIDRs that an inbound rule allows."""
    description: str
    destination_ips: tuple[str, ...] = ()
    """The CIDRs that an outbound rule allows."""

    @property
    def traffic(self) -> tuple[str, ...]:
        """
        The traffic that the rule matches: direction, protocol, port and CIDRs.

        Two rules that match the same traffic are duplicates.
        """
        peers = self.source_ips if self.direction == "in" else self.destination_ips
        return (self.direction, self.protocol, self.port, *peers)

    @property
    def effective(self) -> int:
        """
        How much this rule counts toward Hetzner's limit of "effective rules" per firewall: one for
        each CIDR, and at least one.
        """
        return max(1, len(self.source_ips) + len(self.destination_ips))


PLACEHOLDER: Final = Rule("in", "icmp", "", ("192.0.2.0/32",), "Placeholder for private access")
"""
Admits nobody, and takes the place of the administrators' rules: the hcloud provider never removes
a firewall's last rules. Its description also tells other stacks that the access is private.
"""

_APIS: Final = {
    "controlPlane": {KUBERNETES_API_PORT: "Kubernetes API", TALOS_API_PORT: "Talos API"},
    "worker": {TALOS_API_PORT: "Talos API"},
}


def rules_for(
    role: str, admin_cidrs: Sequence[str], ports: Iterable[int] = (), extra: Iterable[Rule] = ()
) -> list[Rule]:
    """
    Return the firewall rules for the servers of a `role`, which is `controlPlane` or `worker`.

    The rules open the Talos API, and on control planes also the Kubernetes API, to `admin_cidrs`.
    They open the TCP `ports` to the internet. The user's `extra` rules come last.
    """
    rules = [
        Rule("in", "tcp", str(port), normalise(admin_cidrs), f"{name}{FOR_ADMINISTRATORS}")
        for port, name in _APIS[role].items()
    ]
    rules += map(ingress_rule, set(ports))
    # Sort the rules: Pulumi would show a different order as a change.
    rules.sort(key=lambda rule: (rule.source_ips == ANYWHERE, int(rule.port)))
    return [*rules, *sorted(extra)]


def ingress_rule(port: int) -> Rule:
    return Rule("in", "tcp", str(port), ANYWHERE, f"{FOR_INGRESS}{port}")


def with_current(role: str, rules: Sequence[Rule], current: str) -> list[Rule]:
    """
    Return `rules` plus rules that allow the machine that runs Pulumi to reach the Kubernetes and
    Talos APIs. `current` is that machine's CIDR.

    No rule is added for a port that `rules` already opens to the machine. The CIDR gets rules of
    its own instead of being added to the existing ones, so that `oxide plan` can distinguish a
    change of the machine's IP address from drift.
    """
    own = ip_network(current)

    def is_allowed(port: int) -> bool:
        matching = (rule for rule in rules if rule.traffic[:3] == ("in", "tcp", str(port)))
        cidrs = (ip_network(cidr) for rule in matching for cidr in rule.source_ips)
        return any(own.network_address in cidr for cidr in cidrs)

    added = [
        Rule("in", "tcp", str(port), (current,), f"{name}{FOR_CURRENT}")
        for port, name in _APIS[role].items()
        if not is_allowed(port)
    ]
    return [*without_empty(rules), *added]


def without_empty(rules: Iterable[Rule]) -> list[Rule]:
    """Drop the rules for administrators if these have no CIDRs."""
    return [rule for rule in rules if rule.source_ips or rule.destination_ips]


def normalise(cidrs: Iterable[str]) -> tuple[str, ...]:
    """
    Return CIDRs in canonical form, sorted and without duplicates. An IP becomes a /32 or /128.
    """
    networks = {ip_network(cidr) for cidr in cidrs}
    ordered = sorted(networks, key=lambda n: (n.version, int(n.network_address), n.prefixlen))
    return tuple(map(str, ordered))


def is_public(cidrs: Iterable[str]) -> bool:
    """Return whether these CIDRs together cover all IPv4 addresses or all IPv6 addresses."""
    return any(network.prefixlen == 0 for network in _collapsed(cidrs))


def is_private(cidr: str) -> bool:
    """Return whether a CIDR contains only private IP addresses."""
    return ip_network(cidr).is_private


def is_wide(cidrs: Iterable[str]) -> bool:
    """Return whether CIDRs together cover a large part of the internet."""
    public = [network for network in _collapsed(cidrs) if not is_private(str(network))]
    v4 = sum(network.num_addresses for network in public if network.version == 4)
    v6 = sum(network.num_addresses for network in public if network.version == 6)
    return v4 >= _WIDE[4] or v6 >= _WIDE[6]


def _collapsed(cidrs: Iterable[str]) -> list[IPv4Network | IPv6Network]:
    networks = [ip_network(cidr) for cidr in cidrs]
    v4 = collapse_addresses(n for n in networks if isinstance(n, IPv4Network))
    v6 = collapse_addresses(n for n in networks if isinstance(n, IPv6Network))
    return [*v4, *v6]


def covers_port(ports: str, port: int) -> bool:
    """
    Return whether `ports` (a port, a range such as 8000-8100, or `any`) includes `port`.

    Port 0 is never included.
    """
    if match := re.fullmatch(r"([0-9]{1,5})(?: *- *([0-9]{1,5}))?", ports):
        return 0 < int(match[1]) <= port <= int(match[2] or match[1])
    return ports == "any" and port > 0
