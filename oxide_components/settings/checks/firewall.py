"""Who gets through the firewalls of a cluster: what is wrong with the ranges, ports and rules that a stack or a program names."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from ipaddress import IPv4Network, ip_network
from typing import Final

from oxide_components.errors import WARNING, Problem, show
from oxide_components.facts import firewall_rules, hetzner_limits
from oxide_components.facts.addressing import RFC1918
from oxide_components.facts.firewall_rules import (
    ANYWHERE,
    CURRENT,
    Rule,
    is_public,
    is_wide,
    normalise,
)
from oxide_components.facts.ports import KUBERNETES_API_PORT, TALOS_API_PORT
from oxide_components.settings.schema.settings import ExtraRule, Role, Settings
from oxide_components.settings.schema.unread import UnreadError, check

_KEY: Final = "firewall.rules"
_EXAMPLE: Final = "192.0.2.255/32"
_PRIVATE: Final = (*RFC1918, IPv4Network("100.64.0.0/10"))


def admin_problems(settings: Settings) -> Iterator[Problem]:
    if settings.admin_cidrs is not None:
        yield from admin_cidr_problems(
            # An example keeps the indexes of the other entries, and is an IPv4 address like it.
            [_EXAMPLE if cidr == CURRENT else cidr for cidr in settings.admin_cidrs],
            # What cannot be read may allow it.
            allow_public=bool(settings.api.given("allow_public")),
            public_nodes=settings.network.public_control_planes,
        )


def opening_problems(settings: Settings) -> Iterator[Problem]:
    rules, ports = settings.firewall.rules, settings.firewall.worker_ports
    yield from rule_problems(rules)
    admins: tuple[str, ...] = ()
    # Ranges with host bits are told already.
    with suppress(UnreadError, ValueError):
        admins = normalise(settings.fixed_admin_cidrs)
    opened = {f"firewall.workerPorts[{index}]": port for index, port in enumerate(ports)}
    allow_public = bool(settings.api.given("allow_public"))
    yield from firewall_problems("worker", admins, opened, rules, allow_public=allow_public)
    # Without workers the control planes serve what workers would.
    opened = {} if settings.worker_count else opened
    yield from firewall_problems("controlPlane", admins, opened, rules, allow_public=allow_public)


def admin_cidr_problems(
    cidrs: Sequence[object], *, allow_public: bool, public_nodes: bool = True
) -> Iterator[Problem]:
    """What is wrong with `adminCidrs`, an empty list included; `public_nodes` is whether anything is reached at a public address."""
    if not cidrs:
        fix = "list your ranges, or remove the key to have your own address detected"
        yield Problem("adminCidrs", "[]", "admits nobody, not even this program", fix)
    if found := list(_range_problems("adminCidrs", cidrs)):
        yield from found
        return
    texts = normalise(map(str, cidrs))
    listed = ", ".join(CURRENT if text == _EXAMPLE else text for text in texts)
    if is_public(texts) and not allow_public:
        reason = "opens the Talos and Kubernetes APIs to everybody"
        fix = "list your own ranges, or set api.allowPublic to true"
        yield Problem("adminCidrs", listed, reason, fix)
    elif texts and public_nodes and all(":" in text for text in texts):
        reason = "admits nobody, not even this program, because nodes are reached over IPv4"
        yield Problem("adminCidrs", listed, reason, "add your public IPv4 address")
    elif is_wide(texts) and not allow_public:
        reason = "opens the Talos and Kubernetes APIs to a large part of the internet"
        fix = "list your own CIDRs, or set api.allowPublic to true"
        yield Problem("adminCidrs", listed, reason, fix, level=WARNING)
    for network in map(ip_network, texts):
        if isinstance(network, IPv4Network) and any(map(network.subnet_of, _PRIVATE)):
            reason = "is a private range, which never appears as a source on public addresses"
            fix = "use the public address of your network"
            yield Problem("adminCidrs", str(network), reason, fix, level=WARNING)


def _range_problems(setting: str, cidrs: Sequence[object]) -> Iterator[Problem]:
    """What is wrong with ranges, IPv4 or IPv6, alone and as those of one rule; a bare address counts as a range of one."""
    for index, cidr in enumerate(cidrs):
        path, text = f"{setting}[{index}]", str(cidr)
        fix = "write a public range like 203.0.113.7/32 or 2001:db8::/64"
        if "%" in text:
            reason = "names an interface, which Hetzner's firewalls know nothing of"
            yield Problem(path, show(cidr), reason, fix)
            continue
        try:
            loose, single = ip_network(text, strict=False), ip_network(text.partition("/")[0])
        except ValueError:
            yield Problem(path, show(cidr), "is not an IP range", fix)
            continue
        if single.network_address != loose.network_address:
            fix = f"write {loose} for the range or {single} for the address"
            yield Problem(path, text, "has host bits set", fix)
    if len(set(cidrs)) > (most := hetzner_limits.MAX_SOURCES_PER_RULE):
        reason = f"is more than the {most} that a Hetzner rule takes"
        yield Problem(setting, f"{len(set(cidrs))} ranges", reason, "join them into larger ranges")


@check
def rule_problems(rules: Sequence[ExtraRule]) -> Iterator[Problem]:
    """What is wrong with the user's rules, each by itself."""
    for index, extra in enumerate(rules):
        yield from _entry_problems(f"{_KEY}[{index}]", extra)


def valid_rules(rules: Sequence[ExtraRule], role: Role) -> tuple[Rule, ...]:
    """
    The rules for a role, each with its setting as the description.

    Returns none if a rule is invalid, because that one may be what the others lack.
    """
    if any(rule_problems(rules)):
        return ()
    return tuple(
        replace(extra.rule, description=f"{_KEY}[{index}]")
        for index, extra in enumerate(rules)
        if extra.is_for(role)
    )


@check
def _entry_problems(path: str, extra: ExtraRule) -> Iterator[Problem]:
    if len(extra.description) > (most := hetzner_limits.MAX_RULE_DESCRIPTION):
        reason = f"is longer than {most} characters"
        yield Problem(f"{path}.description", show(extra.description), reason, "shorten it")
    peers = {"sourceCidrs": extra.source_cidrs, "destinationCidrs": extra.destination_cidrs}
    wanted = "sourceCidrs" if extra.direction == "in" else "destinationCidrs"
    cidrs = peers.pop(wanted)
    for other, stray in peers.items():
        if stray is not None:
            reason = f"has no meaning for direction {extra.direction}"
            yield Problem(f"{path}.{other}", show(stray), reason, f"use {wanted}")
    if not cidrs:
        fix = "list the ranges; 0.0.0.0/0 and ::/0 are everybody"
        yield Problem(f"{path}.{wanted}", show(cidrs), "is missing", fix)
    yield from _range_problems(f"{path}.{wanted}", cidrs or ())
    has_ports = extra.protocol in ("tcp", "udp")
    if extra.port is not None and not has_ports:
        reason = f"is given for {extra.protocol}, which has none"
        yield Problem(f"{path}.port", show(extra.port), reason)
    elif extra.port is None and has_ports:
        fix = 'write a port, a range such as "8000-8100", or any'
        yield Problem(f"{path}.port", "null", "is missing", fix)


def firewall_problems(
    role: Role,
    admin_cidrs: Sequence[str],
    ports: Mapping[str, int],
    extra: Sequence[ExtraRule],
    *,
    allow_public: bool,
) -> Iterator[Problem]:
    """
    What the firewall of one role opens too much, has twice, or cannot take.

    Args:
        admin_cidrs: Empty where they are yet to be found out.
        ports: Ports that are open to everybody, by the settings that name them.
        extra: The user's rules. Those that are wrong in themselves do not count.
    """
    opened = {key: Rule("in", "tcp", str(port), ANYWHERE, "") for key, port in ports.items()}
    reach = {key: range(port, port + 1) for key, port in ports.items()}
    for index, one in enumerate(extra):
        key = f"{_KEY}[{index}]"
        # Of one that cannot be read whole, nobody knows whether its ranges are some.
        with suppress(UnreadError, ValueError):
            if one.is_for(role) and not any(_entry_problems(key, one)):
                opened[key], reach[key] = one.rule, one.ports
    own = firewall_rules.rules_for(role, admin_cidrs)
    yield from _duplicates(own, opened)
    yield from _exposed_services(opened, reach, ports, admin_cidrs, allow_public=allow_public)
    yield from too_many(role, [*own, *opened.values()], _KEY if extra else "firewall.workerPorts")


def _exposed_services(
    opened: Mapping[str, Rule],
    reach: Mapping[str, range],
    ports: Mapping[str, int],
    admin_cidrs: Sequence[str],
    *,
    allow_public: bool,
) -> Iterator[Problem]:
    """Rules that open a TCP port of the cluster's own services to the internet."""
    inbound = [key for key, one in opened.items() if (one.direction, one.protocol) == ("in", "tcp")]
    told: set[str] = set()
    wide: dict[str, str] = {}
    for port, service in (firewall_rules.CLUSTER_PORTS | firewall_rules.METRICS_PORTS).items():
        is_api = port in (TALOS_API_PORT, KUBERNETES_API_PORT)
        is_allowed = is_api and (allow_public or is_public(admin_cidrs))
        keys = [key for key in inbound if port in reach[key] and (key in ports or not is_allowed)]
        sources = [cidr for key in keys for cidr in opened[key].source_ips]
        is_open = is_public([*sources, *(admin_cidrs if is_api else ())])
        if not is_open or port in firewall_rules.METRICS_PORTS:
            if is_wide(sources):
                wide.setdefault(keys[0], f"opens port {port}, {service}, to much of the internet")
        elif keys and keys[0] not in told:
            first = keys[0]
            told.add(first)
            fix = "leave the port out or name the ranges that need it"
            if first in ports:
                fix = "remove it; adminCidrs decides who reaches the APIs"
            elif is_api:
                fix = "name the ranges that need it, or set api.allowPublic to true"
            reason = f"opens port {port}, {service}, to everybody"
            yield Problem(first, opened[first].port, reason, fix)
    for key in (key for key in wide if key not in told):
        fix = "leave the port out, or list only the CIDRs that need it"
        yield Problem(key, opened[key].port, wide[key], fix, level=WARNING)


def _duplicates(own: Sequence[Rule], opened: Mapping[str, Rule]) -> Iterator[Problem]:
    first_with = {one.traffic: "adminCidrs" for one in own}
    for key, rule in opened.items():
        if (first := first_with.setdefault(rule.traffic, key)) != key:
            value = rule.description or f"{rule.protocol} {rule.port}".strip()
            reason = f"admits the same as {first} for the same nodes"
            yield Problem(key, value, reason, "remove one of them")


def too_many(role: Role, rules: Sequence[Rule], setting: str = _KEY) -> Iterator[Problem]:
    """More rules than Hetzner takes for one firewall, Oxide's own among them."""
    if len(rules) > (most := hetzner_limits.MAX_RULES_PER_FIREWALL):
        reason = f"for role {role}, with Oxide's own, are more than the {most} that a Hetzner firewall takes"
        fix = "open fewer ports, or join rules with port ranges or several CIDRs"
        yield Problem(setting, f"{len(rules)} rules", reason, fix)
    effective = sum(one.effective for one in rules)
    if effective > (most := hetzner_limits.MAX_EFFECTIVE_RULES):
        reason = f"for role {role} are more than the {most} that a Hetzner firewall takes; each rule counts once for each of its ranges, and those of Oxide count too"
        fix = "join ranges, in adminCidrs as well, or make a port range of several rules"
        yield Problem(setting, f"{effective} effective rules", reason, fix)
