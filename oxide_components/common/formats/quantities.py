"""Parses Kubernetes' quantities."""

from decimal import Decimal
from math import ceil
from string import ascii_letters
from typing import Final

_FACTORS: Final[dict[str, Decimal | int]] = {
    "m": Decimal("0.001"),
    "": 1,
    **{prefix: 1000**power for power, prefix in enumerate("kMGTPE", start=1)},
    **{f"{prefix}i": 1024**power for power, prefix in enumerate("KMGTPE", start=1)},
}


def amount(quantity: str) -> Decimal:
    """Parse a quantity that the API server has accepted, such as `15G` or `250m`."""
    number = quantity.rstrip(ascii_letters)
    return Decimal(number) * _FACTORS[quantity.removeprefix(number)]


def gibibytes(quantity: str) -> int:
    """Round up a size."""
    return ceil(amount(quantity) / 2**30)
