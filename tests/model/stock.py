"""The model's Hetzner stock and project limits."""

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final

SIZES: Final = {
    "cx33": (4, 8),
    "cpx32": (4, 8),
    "cx43": (8, 16),
    "cpx42": (8, 16),
    "cx53": (16, 32),
    "cpx62": (16, 32),
}
"""Cores and memory of each server type."""

LOCATIONS: Final = ("nbg1", "fsn1")
NO_STOCK: Final = "resource_unavailable"
UNSUPPORTED: Final = "unsupported location for server type"
LIMIT: Final = "resource_limit_exceeded"


@dataclass(kw_only=True)
class Stock:
    """By default everything can be ordered."""

    most: dict[str, int] = field(default_factory=dict)
    """How many servers of a type can exist in nbg1. Other locations are unlimited."""
    flags: dict[str, bool] = field(default_factory=dict)
    """Overrides of the `available` flag, for types whose flag does not match the stock."""
    answer: str = NO_STOCK
    """How Hetzner refuses a type: NO_STOCK or UNSUPPORTED."""
    vanishing: int = 0
    """How many of the next accepted orders fail, and leave no server."""
    servers: int | None = None
    cores: int | None = None
    primary_ips: int | None = None

    def is_listed(self, kind: str, location: str, there: Collection[str]) -> bool:
        """Return the flag `available`. `there` has the type of each server."""
        return self.flags.get(kind, self._has(kind, location, there))

    def refusal(self, kind: str, location: str, there: Collection[str]) -> str | None:
        """Return the answer with which Hetzner refuses one more server, if it does."""
        cores = sum(SIZES[one][0] for one in (*there, kind))
        if exceeds(len(there) + 1, self.servers) or exceeds(cores, self.cores):
            return LIMIT
        return None if self._has(kind, location, there) else self.answer

    def vanishes(self) -> bool:
        """Whether the order that was just accepted fails after all."""
        self.vanishing -= (does := self.vanishing > 0)
        return does

    def _has(self, kind: str, location: str, there: Collection[str]) -> bool:
        count = sum(one == kind for one in there)
        return location != LOCATIONS[0] or not exceeds(count + 1, self.most.get(kind))


def exceeds(number: int, limit: int | None) -> bool:
    """Whether a number is above a limit, if there is one."""
    return limit is not None and number > limit
