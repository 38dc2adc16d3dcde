"""The rate limit: a bucket that refills evenly."""

import math
from collections.abc import Callable


class Bucket:
    """
    The remaining requests of one API token.

    Args:
        per_hour: the bucket's size and hourly refill. 0 disables the limit.
        monotonic: a monotonic clock in seconds.
        wall: a clock in Unix time.
    """

    def __init__(
        self, per_hour: int, monotonic: Callable[[], float], wall: Callable[[], float]
    ) -> None:
        self._size = per_hour
        self._monotonic = monotonic
        self._wall = wall
        self._remaining = float(per_hour)
        self._refilled_at = monotonic()

    def take(self) -> bool:
        """Consume one request. Return False if none is left."""
        if not self._size:
            return True
        now = self._monotonic()
        self._remaining = min(
            self._size, self._remaining + (now - self._refilled_at) * self._size / 3600
        )
        self._refilled_at = now
        if self._remaining < 1:
            return False
        self._remaining -= 1
        return True

    def headers(self) -> dict[str, str]:
        """The RateLimit headers; the reset, in seconds since 1970, is when the bucket is full."""
        if not self._size:
            return {}
        refill = (self._size - self._remaining) * 3600 / self._size
        return {
            "RateLimit-Limit": str(self._size),
            "RateLimit-Remaining": str(int(self._remaining)),
            "RateLimit-Reset": str(math.ceil(self._wall() + refill)),
        }
