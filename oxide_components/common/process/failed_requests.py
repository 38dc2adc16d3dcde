"""
Tells a wait which of its reasons quote a failed request.

A reason is often composed of several texts, far from the client that caught the error. So the
client marks the error's text, and the wait looks for the marked texts in the reason.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

_texts_by_wait: dict[object, set[str]] = {}


def failed_request(text: str) -> str:
    """Mark the error text of a request for the waits in all threads, and return it."""
    for texts in _texts_by_wait.copy().values():
        texts.add(text)
    return text


@contextmanager
def watching_requests() -> Iterator[Callable[[str], bool]]:
    """Yield a test for whether a reason quotes a request that has failed within this block."""
    wait = object()
    texts = _texts_by_wait[wait] = set()
    try:
        yield lambda reason: any(text in reason for text in texts.copy() if text)
    finally:
        del _texts_by_wait[wait]
