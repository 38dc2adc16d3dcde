"""Checks that a patch does not shorten the lifetime of the stack's kubeconfig too much."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from oxide_components.common.facts.certificates import LIFETIME_PATH, MIN_LIFETIME
from oxide_components.common.formats.paths import value_at
from oxide_components.errors import Problem
from oxide_components.messages.redaction import show

_PART: Final = re.compile(r"((?<!\d)\d++\.?\d*+|\.\d+)(h|ms|m|s|[uµμ]s|ns)")
_SECONDS: Final = {"h": 3600, "m": 60, "s": 1, "ms": 1e-3, "ns": 1e-9}


def lifetime_problems(document: Mapping[str, Any]) -> Iterator[Problem]:
    value = value_at(document, LIFETIME_PATH)
    # Talos rejects other values itself, and uses its default of one year for zero.
    if not isinstance(value, str) or _PART.sub("", value) not in ("", "+", "-"):
        return
    seconds = sum(float(number) * _SECONDS.get(unit, 1e-6) for number, unit in _PART.findall(value))
    if seconds and (value.startswith("-") or seconds < MIN_LIFETIME.total_seconds()):
        yield Problem(
            LIFETIME_PATH,
            show(value),
            "is too short for the stack's own kubeconfig, which every run renews in its last 30 days",
            f"use at least {MIN_LIFETIME.days * 24}h, or remove it. For short-lived credentials, see "
            "docs/access.md",
        )
