"""Hetzner's clock, for times that one machine records and another one compares."""

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from typing import Final

_TOLERANCE: Final = timedelta(seconds=5)
"""The header has only whole seconds, so a local clock within this range is the more exact one."""

_offset = timedelta()


def hetzner_time() -> datetime:
    """Return the present according to Hetzner's last response, or else to the local clock."""
    return datetime.now(UTC) + _offset


def set_clock(date_header: str) -> None:
    global _offset
    with suppress(ValueError, TypeError):
        offset = parsedate_to_datetime(date_header) - datetime.now(UTC)
        _offset = offset if abs(offset) > _TOLERANCE else timedelta()
