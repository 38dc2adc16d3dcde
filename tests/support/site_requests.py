"""Requests a page through a load balancer while the cluster changes."""

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException

from lab.repeating import repeated

PAUSE = 0.2
TIMEOUT = 3

_TARGETS = 4
"""The most targets of a site. This many requests in a row reach each of them."""


@dataclass
class Requests:
    sent: int = 0
    failed: int = 0
    gaps: list[float] = field(default_factory=list)
    """The seconds of each period in which no target answered."""

    @property
    def longest_gap(self) -> float:
        return max(self.gaps, default=0)

    def __str__(self) -> str:
        return f"{self.failed} of {self.sent} failed; {sum(self.gaps):.1f} s without a target"


def responds(address: str) -> bool:
    """Send one request on a new connection."""
    try:
        with closing(HTTPConnection(address, timeout=TIMEOUT)) as connection:
            connection.request("GET", "/")
            with connection.getresponse() as response:
                return response.status == HTTPStatus.OK
    except OSError, HTTPException:
        return False


@contextmanager
def requesting(address: str) -> Iterator[Requests]:
    requests = Requests()
    down_since = None

    def end_gap() -> None:
        nonlocal down_since
        if down_since is not None:
            requests.gaps.append(time.monotonic() - down_since)
        down_since = None

    def poll() -> None:
        nonlocal down_since
        start = time.monotonic()
        for _ in range(_TARGETS):
            requests.sent += 1
            if responds(address):
                end_gap()
                return
            requests.failed += 1
        down_since = down_since or start

    try:
        with repeated(poll, PAUSE):
            yield requests
    finally:
        end_gap()
