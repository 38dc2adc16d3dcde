"""Detects firewall rules that block traffic which nodes need, or that expose Cilium's tunnel."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, ip_network
from itertools import product
from typing import Any, Final, Self

from oxide_components.common.facts.firewall_rules import Rule, covers_port, is_private, is_wide
from oxide_components.common.facts.ports import KUBERNETES_API_PORT, TALOS_API_PORT, WIREGUARD_PORT
from oxide_components.common.facts.versions import Minor
from oxide_components.common.formats.paths import list_at, value_at
from oxide_components.errors import ONLY_NEW, WARNING, Level, Problem
from oxide_components.settings.patches.combined_patches import Document
from oxide_components.settings.policy import never_failing

from .node_profiles import ANY_ADDRESS, NodeProfile

_NTS_SINCE: Final = Minor(1, 14)
"""The first Talos version whose default time server requires Network Time Security (NTS)."""

_NTS: Final = ("tcp", 4460)
_NTP: Final = ("udp", 123)
_DEFAULT_ACTION: Final = "NetworkDefaultActionConfig"
_RULE: Final = "NetworkRuleConfig"
_TAILNET: Final = "100.64.0.0/10"
_NOT_PUBLIC: Final = tuple(
    map(IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", _TAILNET))
)


def hetzner_firewall_problems(
    rules: Sequence[Rule], tunnel_port: int, config: Sequence[Document], talos: Minor | None
) -> Iterator[Problem]:
    """
    Yield problems for Hetzner firewall rules that expose Cilium's tunnel, or that block outbound
    traffic which nodes need.

    `config` has the documents of the nodes' patches, which may change the time server.
    """
    for rule in rules:
        is_udp = (rule.direction, rule.protocol) == ("in", "udp")
        if is_udp and covers_port(rule.port, tunnel_port) and is_wide(rule.source_ips):
            reason = (
                f"opens UDP port {tunnel_port}, Cilium's tunnel, to the internet; it has "
                "no authentication, so anyone could send packets to pods"
            )
            fix = "leave this port out, with two port ranges if necessary"
            yield Problem(rule.description, rule.port, reason, fix, level=ONLY_NEW)
    if any(rule.direction == "out" for rule in rules):
        yield from _outbound_problems(rules, config, talos)


def _outbound_problems(
    rules: Sequence[Rule], config: Sequence[Document], talos: Minor | None
) -> Iterator[Problem]:
    def dropped(*needed: tuple[str, int]) -> str:
        return " and ".join(
            f"{protocol} {port}"
            for protocol, port in needed
            if not any(
                (rule.direction, rule.protocol) == ("out", protocol)
                and covers_port(rule.port, port)
                and not all(map(is_private, rule.destination_ips))
                for rule in rules
            )
        )

    if _uses_default_time_server(config):
        is_older = talos is not None and talos < _NTS_SINCE
        if ports := dropped(_NTS, _NTP):
            # An older Talos needs the NTS port only after its upgrade.
            is_later = is_older and not dropped(_NTP)
            reason = (
                f"drops {ports}, which time sync needs, so a node would hang at its next "
                f"boot{f' with Talos {_NTS_SINCE}' if is_later else ''}"
            )
            fix = f"allow outbound {ports}, or set machine.time.servers in talos.patches.all"
            level: Level = WARNING if is_later else ONLY_NEW
            yield Problem("firewall.rules", "out", reason, fix, level=level)
    if ports := dropped(("tcp", 443), ("tcp", 53), ("udp", 53)):
        reason = f"drops {ports}, which image pulls, Hetzner's API and DNS use"
        fix = f"allow outbound {ports}, unless nodes use a private registry and resolver"
        yield Problem("firewall.rules", "out", reason, fix, level=WARNING)


def _uses_default_time_server(config: Sequence[Document]) -> bool:
    for document in config:
        if document.kind is None:
            if document.at("machine.time.servers") or document.at("machine.time.disabled"):
                return False
        elif document.kind == "TimeSyncConfig":
            has_source = document.at("ntp.servers") or document.at("ptp.devices")
            if has_source or document.at("enabled") is False:
                return False
    return True


@dataclass(frozen=True)
class _IngressFirewall:
    """
    The Talos ingress firewall of a node. Unlike a Hetzner firewall, it also filters the traffic of
    the private network.
    """

    blocks_by_default: bool
    rules: Sequence[Mapping[str, Any]]

    @classmethod
    def of(cls, documents: Sequence[Document]) -> Self:
        merged: dict[tuple[object, str], dict[str, Any]] = {}
        for document in documents:
            key = document.kind, str(document.at("name"))
            is_deleted = "$patch" in document.content
            merged[key] = {} if is_deleted else {**merged.get(key, {}), **document.content}
        return cls(
            blocks_by_default=any(
                document.get("ingress") == "block" for document in merged.values()
            ),
            rules=[document for (kind, _), document in merged.items() if kind == _RULE],
        )

    def allows(self, protocol: str, port: int, sources: Sequence[str]) -> bool:
        """
        Return whether the firewall allows at least one address in `sources` to reach the port.
        """
        verdicts = [
            any(_matches(entry, cidr) for entry in list_at(rule, "ingress") for cidr in sources)
            for rule in self.rules
            if (value_at(rule, "portSelector.protocol") or "tcp") == protocol
            and any(covers_port(str(ports), port) for ports in list_at(rule, "portSelector.ports"))
        ]
        # If the default action is `block`, one rule that lists the source is enough. If it is
        # `accept`, each rule for the port drops the sources that it does not list.
        return any(verdicts) if self.blocks_by_default else all(verdicts)

    def allows_all(self, protocol: str, port: int, cidr: str) -> bool:
        """Return whether every host of a CIDR can reach the port."""
        hosts = IPv4Network(cidr)
        # The verdict can change only where a CIDR of a rule begins or ends.
        edges = [edge for edge in self._edges() if int(hosts[0]) < edge < int(hosts[-1])]
        samples = {next(iter(hosts.hosts())), *map(IPv4Address, edges)}
        return all(self.allows(protocol, port, [str(sample)]) for sample in samples)

    def public_samples(self) -> list[str]:
        """Return a public IPv4 address from each range that the rules can tell apart."""
        starts = {*self._edges(), *(int(cidr[-1]) + 1 for cidr in _NOT_PUBLIC)}
        addresses = [IPv4Address(start) for start in starts if start < 2**32]
        return [str(ip) for ip in addresses if not any(ip in cidr for cidr in _NOT_PUBLIC)]

    def _edges(self) -> Iterator[int]:
        entries = (*list_at(rule, "ingress") for rule in self.rules)
        for entry, key in product(entries, ("subnet", "except")):
            with suppress(ValueError):
                cidr = IPv4Network(str(value_at(entry, key)), strict=False)
                yield int(cidr[0])
                yield int(cidr[-1]) + 1


def _matches(entry: Any, cidr: str) -> bool:
    # Ignore an invalid CIDR, which Talos reports.
    with suppress(ValueError):
        source = ip_network(cidr, strict=False)
        if not ip_network(str(value_at(entry, "subnet")), strict=False).overlaps(source):
            return False
        if value_at(entry, "except"):
            left_out = ip_network(str(entry["except"]), strict=False)
            return not (left_out.overlaps(source) and left_out.prefixlen <= source.prefixlen)
    return True


def ingress_firewall_problems(
    profile: NodeProfile, config: Sequence[Document]
) -> Iterator[Problem]:
    """Yield problems if the patches configure Talos' ingress firewall to block cluster traffic."""
    own = [document for document in config if document.kind in (_DEFAULT_ACTION, _RULE)]
    if not own:
        return
    firewall = _IngressFirewall.of(own)
    last = own[-1]

    def problem(reason: str, fix: str, level: Level) -> Problem:
        return last.problem(str(last.kind), "ingress", reason, fix, level)

    lockouts = [problem(*lockout) for lockout in _lockouts(profile, firewall)]
    yield from lockouts
    if not lockouts and (closed := _closed_ports(profile, firewall)):
        reason = f"blocks traffic between nodes: {', '.join(closed)}"
        subnets = f"{profile.control_subnet} and {profile.worker_subnet}"
        yield problem(reason, f"allow these ports from {subnets}", WARNING)
    for subnet, reason in _partly_closed_ports(profile, firewall, config):
        yield problem(reason, f"allow these ports from all of {subnet}", WARNING)


def _lockouts(profile: NodeProfile, firewall: _IngressFirewall) -> Iterator[tuple[str, str, Level]]:
    """Yield the reason, the fix and the level if Oxide could not reach an API."""
    talos = f"blocks the Talos API (tcp {TALOS_API_PORT})"
    final = "so the config could never be changed again"
    # Control planes proxy Talos API calls to workers and to each other.
    subnet = profile.control_subnet
    if not firewall.allows("tcp", TALOS_API_PORT, [subnet]):
        fix = f"allow the port from {subnet} in a NetworkRuleConfig"
        yield f"{talos} from {subnet}, {final}", fix, ONLY_NEW
        return
    if profile.is_worker or not profile.admin_cidrs:
        return
    admins = [cidr for cidr in profile.admin_cidrs if cidr != ANY_ADDRESS]
    is_unknown = ANY_ADDRESS in profile.admin_cidrs
    if is_unknown:
        admins += firewall.public_samples()
    name = "your public IP address" if is_unknown else "adminCidrs"
    fix = f"allow the port from {name} in a NetworkRuleConfig"
    kubernetes = f"blocks the Kubernetes API (tcp {KUBERNETES_API_PORT})"
    for port, api in ((TALOS_API_PORT, talos), (KUBERNETES_API_PORT, kubernetes)):
        if firewall.allows("tcp", port, admins):
            continue
        may_have_tunnel = is_unknown and firewall.allows("tcp", port, [_TAILNET])
        if port == TALOS_API_PORT and not may_have_tunnel:
            yield f"{api} from {name}, {final}", fix, ONLY_NEW
        else:
            reason = f"{api} from {name}, but Oxide connects to the nodes' public IP addresses"
            yield reason, fix, WARNING if may_have_tunnel else ONLY_NEW
        return


@never_failing()
def _partly_closed_ports(
    profile: NodeProfile, firewall: _IngressFirewall, config: Sequence[Document]
) -> Iterator[tuple[str, str]]:
    """Yield the subnet and a reason if rules allow only some of the nodes in it."""
    # Oxide's own patch lists the control planes. A worker can get any address of its subnet.
    control_planes = [
        document.at("name")
        for document in config
        if document.kind == "StaticHostConfig" and not document.patch.setting
    ]
    sources = {
        profile.control_subnet: control_planes,
        profile.worker_subnet: [profile.worker_subnet],
    }
    needed = [
        ("tcp", TALOS_API_PORT, "Talos API", [profile.control_subnet]),
        *_needed_ports(profile),
    ]
    for subnet, cidrs in sources.items():
        ports = []
        blocked: set[str] = set()
        for protocol, port, service, subnets in needed:
            if subnet not in subnets or not firewall.allows(protocol, port, [subnet]):
                continue
            if closed := [cidr for cidr in cidrs if not firewall.allows_all(protocol, port, cidr)]:
                ports.append(f"{protocol} {port} ({service})")
                blocked.update(closed)
        if ports:
            nodes = "control planes at" if cidrs is control_planes else "workers in a part of"
            yield subnet, f"blocks {nodes} {', '.join(sorted(blocked))}: {', '.join(ports)}"


def _needed_ports(profile: NodeProfile) -> list[tuple[str, int, str, list[str]]]:
    """Return the protocol, port, service and source subnets of the traffic between nodes."""
    control = [profile.control_subnet]
    everyone = [profile.control_subnet, profile.worker_subnet]
    needed = [("tcp", 10250, "kubelet", control)]
    if profile.tunnel_port:
        needed.append(("udp", profile.tunnel_port, "Cilium's tunnel", everyone))
    if profile.has_wireguard:
        needed.append(("udp", WIREGUARD_PORT, "WireGuard", everyone))
    if not profile.is_worker:
        needed += [
            ("tcp", 50001, "trustd", [profile.worker_subnet]),
            ("tcp", KUBERNETES_API_PORT, "Kubernetes API", everyone),
            ("tcp", 2379, "etcd", control),
            ("tcp", 2380, "etcd", control),
        ]
    return needed


def _closed_ports(profile: NodeProfile, firewall: _IngressFirewall) -> list[str]:
    return [
        f"{protocol} {port} ({service})"
        for protocol, port, service, subnets in _needed_ports(profile)
        if not all(firewall.allows(protocol, port, [subnet]) for subnet in subnets)
    ]
