"""Detects Helm values that ask for an encryption which Cilium would not provide."""

from collections.abc import Iterator
from contextlib import suppress
from ipaddress import IPv4Network
from typing import Final

from oxide_components.common.formats.paths import as_text, value_at
from oxide_components.errors import WARNING, Problem
from oxide_components.redaction import show
from oxide_components.settings.policy import unless_recorded
from oxide_components.settings.schema.settings import Settings

_VALUES: Final = "cilium.values.encryption"

_STRICT_EGRESS: Final = ("strictMode", "strictMode.egress")
"""The old and the new place of the strict mode's values."""

_OPTIONS: Final = (
    "nodeEncryption",
    "strictMode.ingress.enabled",
    *(f"{path}.enabled" for path in _STRICT_EGRESS),
)


def cilium_encryption_problems(settings: Settings) -> Iterator[Problem]:
    values = settings.cilium.values.get("encryption")
    mode = settings.cilium.encryption
    if value_at(values, "enabled") is None:
        yield from _unused_values(values, mode)
    if mode != "none":
        for path in _STRICT_EGRESS:
            yield from _strict_mode_problems(path, value_at(values, path), settings.pod_cidr)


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
            if as_text(value_at(values, path)) == "true":
                yield Problem(f"{_VALUES}.{path}", "true", reason, fix, level=WARNING)


def _strict_mode_problems(path: str, strict: object, pods: IPv4Network) -> Iterator[Problem]:
    """Cilium drops an unencrypted packet only if its source and destination are in the CIDR."""
    if as_text(value_at(strict, "enabled")) != "true":
        return
    given = value_at(strict, "cidr") or ""
    reason = f"does not contain podCidr {pods}, so pod traffic can still leave a node unencrypted"
    problem = Problem(f"{_VALUES}.{path}.cidr", show(given), reason, f"use {pods}", level=WARNING)
    with suppress(ValueError):
        cidr = IPv4Network(str(given), strict=False)
        if pods.subnet_of(cidr):
            return
        if pods.overlaps(cidr):
            # The part may have all nodes' pods.
            yield problem
            return
    yield unless_recorded(problem)
