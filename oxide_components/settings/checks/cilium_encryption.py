"""Detects Helm values that ask for an encryption which Cilium would not provide."""

from collections.abc import Collection, Iterator
from dataclasses import replace
from ipaddress import IPv4Network
from typing import Final

from oxide_components.common.facts.versions import Minor, Version, parse
from oxide_components.common.formats.paths import as_text, value_at
from oxide_components.errors import ONLY_NEW, WARNING, Problem
from oxide_components.messages.redaction import show
from oxide_components.settings.policy import VALUE_NEED_2, unless_recorded
from oxide_components.settings.schema.settings import Settings

_VALUES: Final = "cilium.values.encryption"

_OLD_EGRESS: Final = "strictMode"
_EGRESS: Final = "strictMode.egress"
_INGRESS: Final = "strictMode.ingress"
_STRICT_MODES: Final = (_OLD_EGRESS, _EGRESS, _INGRESS)
_NEW_PLACES_SINCE: Final = Minor(1, 19)
_OLD_PLACE_GONE: Final = Minor(1, 20)

_ALLOW_NODES: Final = "allowRemoteNodeIdentities"

_OPTIONS: Final = ("nodeEncryption", *(f"{path}.enabled" for path in _STRICT_MODES))


def cilium_encryption_problems(settings: Settings) -> Iterator[Problem]:
    values = settings.cilium.values.get("encryption")
    mode = settings.cilium.encryption
    if value_at(values, "enabled") is None:
        yield from _unused_values(values, mode)
    if mode != "none":
        yield from _strict_mode_problems(values, settings)


def _unused_values(values: object, mode: str | None) -> Iterator[Problem]:
    kind = value_at(values, "type")
    if kind in ("wireguard", "ipsec") and kind != mode:
        reason = "does not turn on the encryption by itself"
        correction = "cilium.encryption", kind
        fix = f"set cilium.encryption to {kind}, or remove it"
        yield unless_recorded(Problem(f"{_VALUES}.type", kind, reason, fix, correction))
    elif mode == "none":
        reason = "has no effect, because this cluster does not encrypt pod traffic"
        fix = "set cilium.encryption to wireguard, or remove it"
        for path in _OPTIONS:
            if _is_true(values, path):
                yield Problem(f"{_VALUES}.{path}", "true", reason, fix, level=WARNING)


def _strict_mode_problems(values: object, settings: Settings) -> Iterator[Problem]:
    enabled = [path for path in _STRICT_MODES if _is_true(values, f"{path}.enabled")]
    version = parse(settings.cilium.version)
    for path in enabled:
        if problem := _ignored_mode(path, enabled, version):
            yield problem
        if path != _INGRESS:
            yield from _egress_problems(path, value_at(values, path), settings)
        elif not problem and settings.cilium.encryption == "ipsec":
            reason = "keeps Cilium's agents from starting, because it needs WireGuard"
            fix = "remove it, or set cilium.encryption to wireguard"
            problem = Problem(f"{_VALUES}.{path}.enabled", "true", reason, fix)
            yield unless_recorded(problem, VALUE_NEED_2)


def _ignored_mode(path: str, enabled: Collection[str], version: Version | None) -> Problem | None:
    """The chart's schema accepts values that its templates do not read."""
    key = f"{_VALUES}.{path}.enabled"
    if path == _OLD_EGRESS and _EGRESS not in enabled:
        reason = f"is ignored by Cilium {_OLD_PLACE_GONE} and newer"
        fix = f"move enabled, cidr and allowRemoteNodeIdentities to {_VALUES}.{_EGRESS}"
        problem = Problem(key, "true", reason, fix, level=ONLY_NEW)
        if version is None:
            # Only a new cluster is sure to get the default version. The evidence keeps this warning
            # from excusing a later upgrade, which would turn the strict mode off.
            return replace(problem, evidence="no version")
        if version.series >= _OLD_PLACE_GONE:
            return unless_recorded(problem, VALUE_NEED_2)
    is_repeated = path == _EGRESS and _OLD_EGRESS in enabled
    if path != _OLD_EGRESS and not is_repeated and version and version.series < _NEW_PLACES_SINCE:
        reason = f"is ignored by Cilium before {_NEW_PLACES_SINCE}"
        fix = f"remove it until cilium.version is {_NEW_PLACES_SINCE} or newer"
        return unless_recorded(Problem(key, "true", reason, fix), VALUE_NEED_2)
    return None


def _egress_problems(path: str, strict: object, settings: Settings) -> Iterator[Problem]:
    """Cilium drops an unencrypted packet only if its source and destination are in the CIDR."""
    pods = settings.pod_cidr
    given = value_at(strict, "cidr") or ""
    reason = f"does not contain podCidr {pods}, so pod traffic can still leave a node unencrypted"
    problem = Problem(f"{_VALUES}.{path}.cidr", show(given), reason, f"use {pods}", level=WARNING)
    try:
        cidr = IPv4Network(str(given), strict=False)
    except ValueError:
        cidr = None
    if cidr is None or not pods.overlaps(cidr):
        yield unless_recorded(problem)
    elif not pods.subnet_of(cidr):
        # The part may have all nodes' pods.
        yield problem
    elif not _is_true(strict, _ALLOW_NODES):
        yield from _node_traffic_problems(path, cidr, settings)


def _node_traffic_problems(path: str, cidr: IPv4Network, settings: Settings) -> Iterator[Problem]:
    switch = f"{_VALUES}.{path}.{_ALLOW_NODES}"
    fix = f"set {switch} to true"
    problem = Problem(f"{_VALUES}.{path}.cidr", str(cidr), "", fix, correction=(switch, "true"))
    plan = settings.address_plan
    has_workers = settings.most_workers and cidr.overlaps(plan.worker_subnet)
    if has_workers or cidr.overlaps(plan.control_subnet):
        reason = "contains the IP addresses of nodes, which keeps Cilium's agents from working"
        yield unless_recorded(replace(problem, reason=reason), VALUE_NEED_2)
    elif not plan.native_routing:
        reason = f"needs {_ALLOW_NODES} with cilium.routingMode tunnel"
        yield replace(problem, reason=reason, level=WARNING)


def _is_true(values: object, path: str) -> bool:
    return as_text(value_at(values, path)) == "true"
