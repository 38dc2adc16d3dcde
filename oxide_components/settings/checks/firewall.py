"""Validates the CIDRs, ports and rules of a cluster's Hetzner firewalls."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from ipaddress import IPv4Network, ip_network
from typing import Final

from oxide_components.common.facts import firewall_rules, hetzner_limits
from oxide_components.common.facts.addressing import RFC1918
from oxide_components.common.facts.firewall_rules import (
    ANYWHERE,
    CURRENT,
    Rule,
    is_public,
    is_wide,
    normalise,
)
from oxide_components.common.facts.ports import KUBERNETES_API_PORT, TALOS_API_PORT
from oxide_components.errors import ATTENTION, WARNING, Problem
from oxide_components.messages.redaction import show
from oxide_components.settings.policy import never_failing
from oxide_components.settings.schema.invalid_values import (
    InvalidSettingError,
    known,
    until_invalid,
)
lazy from oxide_components.settings.schema.settings import ExtraRule, Role, Settings

_KEY: Final = "firewall.rules"
_EXAMPLE: Final = "192.0.2.255/32"
_PRIVATE: Final = (*RFC1918, IPv4Network("100.64.0.0/10"))
_DOCUMENTATION: Final = tuple(
    map(IPv4Network, ("192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24"))
)


def admin_problems(settings: Settings) -> Iterator[Problem]:
    if settings.admin_cidrs is not None:
        problems = admin_cidr_problems(
            # Replace `current` with an example IPv4 address, so that the other entries keep their
            # indexes.
            [_EXAMPLE if cidr == CURRENT else cidr for cidr in settings.admin_cidrs],
            # An invalid `allowPublic` counts as true, to avoid a follow-up error.
            allow_public=bool(settings.api.given("allow_public")),
            public_nodes=settings.network.public_control_planes,
        )
        # Errors count even while the list is not used, because it is the way back.
        is_unused = known(lambda: settings.has_private_access, False)
        for problem in problems:
            if not (is_unused and problem.level in (WARNING, ATTENTION)):
                yield problem


@never_failing()
def example_address_problems(settings: Settings) -> Iterator[Problem]:
    """Warn if only addresses from examples may reach the APIs, which are served over IPv4."""
    cidrs = settings.fixed_admin_cidrs
    if settings.allows_current or settings.has_private_access:
        return
    if not settings.network.public_control_planes:
        return
    if any(_range_problems("adminCidrs", cidrs)):
        return
    networks = [IPv4Network(cidr) for cidr in cidrs if ":" not in cidr]
    if networks and all(any(map(network.subnet_of, _DOCUMENTATION)) for network in networks):
        reason = "is reserved for documentation, so neither you nor Pulumi could reach the cluster"
        fix = f'use your own public IP address, or "{CURRENT}" to have it detected'
        yield Problem("adminCidrs", ", ".join(map(str, networks)), reason, fix, level=WARNING)


def opening_problems(settings: Settings) -> Iterator[Problem]:
    rules = settings.firewall.rules
    ports = settings.firewall.worker_ports
    yield from rule_problems(rules)
    admins: tuple[str, ...] = ()
    # CIDRs with host bits are reported by `admin_problems`.
    with suppress(InvalidSettingError, ValueError):
        admins = normalise(settings.fixed_admin_cidrs)
    opened = {f"firewall.workerPorts[{index}]": port for index, port in enumerate(ports)}
    allow_public = bool(settings.api.given("allow_public"))
    yield from firewall_problems("worker", admins, opened, rules, allow_public=allow_public)
    # Without workers, the worker ports are opened on the control planes.
    opened = {} if settings.worker_count else opened
    yield from firewall_problems("controlPlane", admins, opened, rules, allow_public=allow_public)


def admin_cidr_problems(
    cidrs: Sequence[object], *, allow_public: bool, public_nodes: bool = True
) -> Iterator[Problem]:
    """
    Yield the problems of `adminCidrs`, including an empty list.

    `public_nodes` is whether any node has a public IP address.
    """
    if not cidrs:
        fix = "list your CIDRs, or remove the key to have your public IP address detected"
        yield Problem("adminCidrs", "[]", "blocks all access to the APIs, including Pulumi's", fix)
    if problems := list(_range_problems("adminCidrs", cidrs)):
        yield from problems
        return
    texts = normalise(map(str, cidrs))
    listed = ", ".join(CURRENT if text == _EXAMPLE else text for text in texts)
    if is_public(texts) and not allow_public:
        reason = "opens the Talos and Kubernetes APIs to the whole internet"
        fix = "list your own CIDRs, or set api.allowPublic to true"
        yield Problem("adminCidrs", listed, reason, fix)
    elif texts and public_nodes and all(":" in text for text in texts):
        reason = (
            "blocks all access to the APIs, including Pulumi's, because nodes are reached over IPv4"
        )
        yield Problem("adminCidrs", listed, reason, "add your public IPv4 address")
    elif is_public(texts):
        reason = "keeps the Talos and Kubernetes APIs open to the internet"
        fix = "to close them, list your own CIDRs"
        yield Problem("adminCidrs", listed, reason, fix, level=ATTENTION)
    elif is_wide(texts) and not allow_public:
        reason = "opens the Talos and Kubernetes APIs to a large part of the internet"
        fix = "list your own CIDRs, or set api.allowPublic to true"
        yield Problem("adminCidrs", listed, reason, fix, level=ATTENTION)
    yield from _private_cidr_warnings(texts)


def _private_cidr_warnings(cidrs: Sequence[str]) -> Iterator[Problem]:
    for network in map(ip_network, cidrs):
        if isinstance(network, IPv4Network) and any(map(network.subnet_of, _PRIVATE)):
            reason = "is a private CIDR, which never matches traffic from the internet"
            fix = "use the public IP address of your network"
            yield Problem("adminCidrs", str(network), reason, fix, level=WARNING)


def _range_problems(setting: str, cidrs: Sequence[object]) -> Iterator[Problem]:
    """
    Yield errors for invalid CIDRs, and for more CIDRs than one firewall rule allows.

    A bare IPv4 or IPv6 address is accepted as a single-host CIDR.
    """
    for index, cidr in enumerate(cidrs):
        path = f"{setting}[{index}]"
        text = str(cidr)
        fix = "use a public CIDR like 203.0.113.7/32 or 2001:db8::/64"
        if "%" in text:
            reason = "has an interface suffix, which Hetzner firewalls do not support"
            yield Problem(path, show(cidr), reason, fix)
            continue
        try:
            loose, single = ip_network(text, strict=False), ip_network(text.partition("/")[0])
        except ValueError:
            yield Problem(path, show(cidr), "is not a valid CIDR", fix)
            continue
        if single.network_address != loose.network_address:
            fix = f"use {loose} for the network or {single} for the single address"
            yield Problem(path, text, "has host bits set", fix)
    if len(set(cidrs)) > (most := hetzner_limits.MAX_SOURCES_PER_RULE):
        reason = f"is more than the {most} that a Hetzner firewall rule allows"
        yield Problem(setting, f"{len(set(cidrs))} CIDRs", reason, "merge them into larger CIDRs")


@until_invalid()
def rule_problems(rules: Sequence[ExtraRule]) -> Iterator[Problem]:
    """Yield the errors of each of the user's firewall rules, checked on its own."""
    for index, extra in enumerate(rules):
        yield from _entry_problems(f"{_KEY}[{index}]", extra)


def valid_rules(rules: Sequence[ExtraRule], role: Role) -> tuple[Rule, ...]:
    """
    Return the user's firewall rules for control planes or for workers.

    The description of each rule is replaced with the path of its setting, such as
    `firewall.rules[0]`. The result is empty if any rule is invalid, to avoid follow-up errors about
    missing rules.
    """
    if any(rule_problems(rules)):
        return ()
    return tuple(
        replace(extra.rule, description=f"{_KEY}[{index}]")
        for index, extra in enumerate(rules)
        if extra.is_for(role)
    )


@until_invalid()
def _entry_problems(path: str, extra: ExtraRule) -> Iterator[Problem]:
    if len(extra.description) > (most := hetzner_limits.MAX_RULE_DESCRIPTION):
        reason = f"is longer than {most} characters"
        yield Problem(f"{path}.description", show(extra.description), reason, "shorten it")
    peers = {"sourceCidrs": extra.source_cidrs, "destinationCidrs": extra.destination_cidrs}
    wanted = "sourceCidrs" if extra.direction == "in" else "destinationCidrs"
    cidrs = peers.pop(wanted)
    for other, stray in peers.items():
        if stray is not None:
            reason = f"does not apply to direction {extra.direction}"
            yield Problem(f"{path}.{other}", show(stray), reason, f"use {wanted}")
    if not cidrs:
        fix = "list the CIDRs; 0.0.0.0/0 and ::/0 match all addresses"
        yield Problem(f"{path}.{wanted}", show(cidrs), "is missing", fix)
    yield from _range_problems(f"{path}.{wanted}", cidrs or ())
    has_ports = extra.protocol in ("tcp", "udp")
    if extra.port is not None and not has_ports:
        reason = f"is set, but {extra.protocol} has no ports"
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
    Yield the problems of the Hetzner firewall for control planes or for workers.

    These are cluster ports that are exposed to the internet, duplicate rules, and more rules than
    Hetzner allows.

    Args:
        admin_cidrs: The CIDRs that may reach the APIs. Empty if they have not been detected yet.
        ports: The ports that are open to the internet, by the path of their setting.
        extra: The user's rules. Invalid ones are skipped.
    """
    opened = {key: Rule("in", "tcp", str(port), ANYWHERE, "") for key, port in ports.items()}
    reach = {key: range(port, port + 1) for key, port in ports.items()}
    for index, entry in enumerate(extra):
        key = f"{_KEY}[{index}]"
        # Skip a rule that was not parsed completely: its CIDRs may be invalid.
        with suppress(InvalidSettingError, ValueError):
            if entry.is_for(role) and not any(_entry_problems(key, entry)):
                opened[key], reach[key] = entry.rule, entry.ports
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
    """Yield problems for rules that open a TCP port of a cluster service to the internet."""
    inbound = [
        key for key, rule in opened.items() if (rule.direction, rule.protocol) == ("in", "tcp")
    ]
    reported: set[str] = set()
    wide: dict[str, str] = {}
    for port, service in (firewall_rules.CLUSTER_PORTS | firewall_rules.METRICS_PORTS).items():
        is_api = port in (TALOS_API_PORT, KUBERNETES_API_PORT)
        is_allowed = is_api and (allow_public or is_public(admin_cidrs))
        keys = [key for key in inbound if port in reach[key] and (key in ports or not is_allowed)]
        sources = [*opened[key].source_ips for key in keys]
        is_open = is_public([*sources, *(admin_cidrs if is_api else ())])
        if not is_open or port in firewall_rules.METRICS_PORTS:
            if is_wide(sources):
                wide.setdefault(keys[0], f"opens port {port}, {service}, to much of the internet")
        elif keys and keys[0] not in reported:
            first = keys[0]
            reported.add(first)
            fix = "leave the port out, or list only the CIDRs that need it"
            if first in ports:
                fix = "remove it; adminCidrs controls access to the APIs"
            elif is_api:
                fix = "list only the CIDRs that need it, or set api.allowPublic to true"
            reason = f"opens port {port}, {service}, to the whole internet"
            yield Problem(first, opened[first].port, reason, fix)
    for key in (key for key in wide if key not in reported):
        fix = "leave the port out, or list only the CIDRs that need it"
        yield Problem(
            key, opened[key].port, wide[key], fix, level=WARNING, evidence=str(opened[key].traffic)
        )


def _duplicates(own: Sequence[Rule], opened: Mapping[str, Rule]) -> Iterator[Problem]:
    first_with = {rule.traffic: "adminCidrs" for rule in own}
    for key, rule in opened.items():
        if (first := first_with.setdefault(rule.traffic, key)) != key:
            value = rule.description or f"{rule.protocol} {rule.port}".strip()
            reason = f"allows the same traffic as {first} on the same nodes"
            yield Problem(key, value, reason, "remove one of them")


def too_many(role: Role, rules: Sequence[Rule], setting: str = _KEY) -> Iterator[Problem]:
    """Yield errors if a firewall's rules, including Oxide's own, exceed Hetzner's limits."""
    if len(rules) > (most := hetzner_limits.MAX_RULES_PER_FIREWALL):
        reason = (
            f"for role {role}, including Oxide's own, are more than the {most} that a Hetzner "
            "firewall allows"
        )
        fix = "open fewer ports, or merge rules by using port ranges or several CIDRs"
        yield Problem(setting, f"{len(rules)} rules", reason, fix)
    effective = sum(rule.effective for rule in rules)
    if effective > (most := hetzner_limits.MAX_EFFECTIVE_RULES):
        reason = (
            f"for role {role}, including Oxide's own, are more than the {most} that a Hetzner "
            "firewall allows; a rule counts once per CIDR"
        )
        fix = "merge CIDRs, also in adminCidrs, or merge rules into port ranges"
        yield Problem(setting, f"{effective} effective rules", reason, fix)
