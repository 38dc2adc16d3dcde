"""The work of `oxide status`, `diagnose` and `reconnect` on an in-memory cluster of any size."""

import weakref
from collections.abc import Callable
from contextlib import ExitStack

from tests.support.fakes.commands.large_cluster import large_cluster


def status(factor: int) -> Callable[[], None]:
    return command(factor, "status", "--timeout=60", expected="Cluster demo: healthy")


def diagnose(factor: int) -> Callable[[], None]:
    return command(factor, "diagnose", expected="but Kubernetes expects it on")


def reconnect(factor: int) -> Callable[[], None]:
    """Only the first call has volumes to reconnect."""
    return command(factor, "reconnect", "--yes", expected="Nothing is left to reconnect")


def command(factor: int, *arguments: str, expected: str) -> Callable[[], None]:
    """Build a cluster that lives as long as the returned function, which runs `oxide` on it."""
    resources = ExitStack()
    cluster = resources.enter_context(large_cluster(factor))

    def run() -> None:
        _, output = cluster.run(*arguments)
        if expected not in " ".join(output.split()):
            raise RuntimeError(f"oxide {arguments[0]} has not done its work:\n{output}")

    weakref.finalize(run, resources.close)
    return run
