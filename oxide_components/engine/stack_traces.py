"""
Keeps Python frames out of the errors of Oxide's resources, and out of the state.

The SDK sends the call stack with each resource, and the engine prints it if that resource fails.
With `sys.tracebacklimit = 1`, the SDK finds no frame to send.

SDK 3.280 ignores the limit, and labels its frames. Delete this module once that version is locked.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps

from . import own_process


@contextmanager
def limited_stack_traces() -> Iterator[None]:
    """Set the limit for the whole process. An exception that leaves the block has all frames."""
    previous = getattr(sys, "tracebacklimit", None)
    sys.tracebacklimit = 1
    try:
        yield
    finally:
        if previous is None:
            del sys.tracebacklimit
        else:
            sys.tracebacklimit = previous


def without_stack_traces[**P](constructor: Callable[P, None]) -> Callable[P, None]:
    """Decorate a constructor that declares resources. It leaves a caller's process unchanged."""

    @wraps(constructor)
    def declare(*args: P.args, **kwargs: P.kwargs) -> None:
        if not own_process.owns_process():
            return constructor(*args, **kwargs)
        with limited_stack_traces():
            return constructor(*args, **kwargs)

    return declare
