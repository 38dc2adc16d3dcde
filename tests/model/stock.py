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

    capacity: dict[str, int] = field(default_factory=dict)
    """How many servers of a type can exist in nbg1. Other locations are unlimited."""
    flags: dict[str, bool] = field(default_factory=dict)
    """Overrides of the `available` flag, for types whose flag does not match the stock."""
    refusal_code: str = NO_STOCK
    """How Hetzner refuses a type: NO_STOCK or UNSUPPORTED."""
    vanishing: int = 0
    """How many of the next accepted orders fail, and leave no server."""
    servers: int | None = None
    cores: int | None = None
    primary_ips: int | None = None

    def is_listed(self, server_type: str, location: str, existing_types: Collection[str]) -> bool:
        """Return the flag `available`. `existing_types` has the type of each server."""
        return self.flags.get(server_type, self._in_stock(server_type, location, existing_types))

    def refusal(
        self, server_type: str, location: str, existing_types: Collection[str]
    ) -> str | None:
        """Return the answer with which Hetzner refuses one more server, if it does."""
        cores = sum(SIZES[type_name][0] for type_name in (*existing_types, server_type))
        if exceeds(len(existing_types) + 1, self.servers) or exceeds(cores, self.cores):
            return LIMIT
        return None if self._in_stock(server_type, location, existing_types) else self.refusal_code

    def vanishes(self) -> bool:
        """Whether the order that was just accepted fails after all."""
        self.vanishing -= (vanishes := self.vanishing > 0)
        return vanishes

    def _in_stock(self, server_type: str, location: str, existing_types: Collection[str]) -> bool:
        count = sum(type_name == server_type for type_name in existing_types)
        return location != LOCATIONS[0] or not exceeds(count + 1, self.capacity.get(server_type))


def exceeds(number: int, limit: int | None) -> bool:
    """Whether a number is above a limit, if there is one."""
    return limit is not None and number > limit
