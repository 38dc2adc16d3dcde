"""
Tells a wait which of its reasons quote a failed request.

A reason is often composed of several texts, far from the client that caught the error. So the
client marks the error's text, and the wait looks for the marked texts in the reason. No
wording is assumed, and the result only shortens a progress message.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_texts_of_waits: ContextVar[tuple[set[str], ...]] = ContextVar("failed_requests", default=())


def failed_request(text: str) -> str:
    """Mark the error text of a request for the waits that have sent it, and return it."""
    for texts in _texts_of_waits.get():
        texts.add(text)
    return text


@contextmanager
def watching_requests() -> Iterator[Callable[[str], bool]]:
    """Yield a test for whether a reason quotes a request that has failed within this block."""
    texts: set[str] = set()
    token = _texts_of_waits.set((*_texts_of_waits.get(), texts))
    try:
        yield lambda reason: any(text in reason for text in texts if text)
    finally:
        _texts_of_waits.reset(token)
