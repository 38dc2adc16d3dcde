"""The work of `oxide volumes` on an in-memory cluster of any size."""

from collections.abc import Callable

from .scale_storage import command


def volumes(factor: int) -> Callable[[], None]:
    return command(factor, "volumes", expected=f"Unused: {5 * factor} volumes")
