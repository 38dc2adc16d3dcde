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


def gibibytes(quantity: str) -> int:
    """Round up a size that the API server has accepted, such as `15G`."""
    number = quantity.rstrip(ascii_letters)
    return ceil(Decimal(number) * _FACTORS[quantity.removeprefix(number)] / 2**30)
