"""
Finds the firewall rules and labels that a user added at Hetzner, and that an update removes.

Hetzner replaces all rules or all labels of a resource at once. Without a refresh, Pulumi's diff
does not show the additions, because the state does not have them.
"""

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from hcloud.firewalls import BoundFirewall

from oxide_components.common.facts.firewall_rules import (
    ANYWHERE,
    PLACEHOLDER,
    Rule,
    ingress_rule,
    normalise,
    rules_for,
    with_current,
)
from oxide_components.common.facts.naming import LABEL_ROLE, ROLE_WORKER
from oxide_components.common.facts.ports import KUBERNETES_API_PORT, TALOS_API_PORT
from oxide_components.engine.properties import is_known
from oxide_components.errors import listed
from oxide_components.settings.policy import never_failing

from .custom_labels import without_reserved

type Inputs = Mapping[str, Any]

Rules = Iterable[Mapping[str, Any]]
"""Firewall rules in the form of the hcloud provider's inputs."""


class Addition(NamedTuple):
    description: str
    fix: str
    """The change of the settings that keeps the addition."""


class _Traffic(NamedTuple):
    direction: str
    protocol: str
    port: str


@never_failing()
def overwritten(
    resource: Any, olds: Inputs, news: Inputs, *, declared: Inputs
) -> Iterator[Addition]:
    """
    Yield the rules and labels that an update removes from an object of the hcloud client, except
    those in `declared`. The provider writes only the inputs that have changed.
    """

    def kept(key: str) -> list[Any]:
        desired = news.get(key) if is_known(news.get(key)) else None
        return [*(declared.get(key) or ()), *filter(is_known, desired or ())]

    if olds.get("rules") != news.get("rules"):
        yield from added_rules(resource, kept("rules"))
    if olds.get("labels") != news.get("labels"):
        yield from _added_labels(resource, kept("labels"))


def added_rules(firewall: BoundFirewall, declared: Rules) -> Iterator[Addition]:
    """Yield the traffic that a firewall of the hcloud client allows, and `declared` does not."""
    known = _cidrs(declared)
    actual = (
        {
            "direction": rule.direction,
            "protocol": rule.protocol,
            "port": rule.port,
            "sourceIps": rule.source_ips,
            "destinationIps": rule.destination_ips,
        }
        for rule in firewall.rules
    )
    role = "worker" if firewall.labels.get(LABEL_ROLE) == ROLE_WORKER else "controlPlane"
    for traffic, cidrs in _cidrs(actual).items():
        if added := sorted(cidrs - known.get(traffic, set())):
            yield _rule_addition(traffic, added, role)


def _added_labels(resource: Any, declared: Iterable[str]) -> Iterator[Addition]:
    """Yield the labels of an object of the hcloud client whose keys are not in `declared`."""
    labels = without_reserved(resource.labels)
    if added := {key: labels[key] for key in sorted(labels.keys() - set(declared))}:
        names = listed([f"{key}={value}" for key, value in added.items()])
        noun = "label" if len(added) == 1 else "labels"
        yield Addition(f"the {noun} {names}", f"add {json.dumps(added)} to hetznerLabels")


def is_generated(rule: Mapping[str, Any]) -> bool:
    """Return whether a rule comes from `adminCidrs`, `api.access` or `firewall.workerPorts`."""
    for_current = with_current("controlPlane", [], ANYWHERE[0])
    others = [*for_current, PLACEHOLDER]
    return is_admin_rule(rule) or is_ingress_rule(rule) or _is_among(rule, others)


def is_admin_rule(rule: Mapping[str, Any]) -> bool:
    return _is_among(rule, rules_for("controlPlane", ()))


def is_ingress_rule(rule: Mapping[str, Any]) -> bool:
    port = str(rule.get("port"))
    return port.isdecimal() and _is_among(rule, [ingress_rule(int(port))])


def _is_among(rule: Mapping[str, Any], generated: Iterable[Rule]) -> bool:
    """Return whether a rule equals one that Oxide generates, apart from its CIDRs."""
    fields = ("direction", "protocol", "port", "description")
    values = [rule.get(name) or "" for name in fields]
    return any(values == [getattr(own, name) for name in fields] for own in generated)


def _cidrs(rules: Rules) -> dict[_Traffic, set[str]]:
    cidrs = defaultdict[_Traffic, set[str]](set)
    for rule in rules:
        traffic = _Traffic(rule["direction"], rule["protocol"], rule.get("port") or "")
        lists = filter(is_known, (rule.get("sourceIps"), rule.get("destinationIps")))
        peers = [cidr for entries in lists for cidr in entries or ()]
        cidrs[traffic].update(map(_normalized, filter(is_known, peers)))
    return cidrs


def _normalized(cidr: str) -> str:
    try:
        return normalise([cidr])[0]
    except ValueError:
        # A transformation can set any value. The provider reports it.
        return cidr


def _rule_addition(traffic: _Traffic, cidrs: list[str], role: str) -> Addition:
    is_inbound = traffic.direction == "in"
    service = f"{traffic.protocol} {traffic.port}".rstrip()
    description = f"the rule for {service} {'from' if is_inbound else 'to'} {listed(cidrs)}"
    apis = (_Traffic("in", "tcp", str(port)) for port in (KUBERNETES_API_PORT, TALOS_API_PORT))
    if traffic in apis:
        return Addition(description, f"add {', '.join(cidrs)} to adminCidrs")
    entry = {
        "direction": None if is_inbound else traffic.direction,
        "protocol": traffic.protocol,
        "port": traffic.port and json.dumps(traffic.port),
        "sourceCidrs" if is_inbound else "destinationCidrs": json.dumps(cidrs),
        "role": role,
    }
    text = ", ".join(f"{key}: {value}" for key, value in entry.items() if value)
    return Addition(description, f"add {{{text}}} to firewall.rules")
