"""Compares the time and memory of Oxide's own work at the usual size and at ten times that."""

import time
import tracemalloc
from collections.abc import Callable, Mapping
from pathlib import Path

from oxide_components.common.process.garbage import raise_collection_threshold

from . import scale_scheduling, scale_storage, scale_volumes

type Work = Callable[[], object]
type Setup = Callable[[int], Work]

FACTOR = 10
"""The usual cluster has 10 nodes, 300 pods and 50 volumes. It exists only in memory."""

LIMIT = 12.0
"""Target for the maximum ratio of time, and of memory."""

_ROUNDS = 5

_SETUPS: Mapping[str, Setup] = {
    "check for room": scale_scheduling.room,
    "plan": scale_scheduling.plan,
    "status": scale_storage.status,
    "diagnose": scale_storage.diagnose,
    "volumes": scale_volumes.volumes,
    "reconnect": scale_storage.reconnect,
}


def measure(_directory: Path) -> str:
    # As in the plugin and the command.
    raise_collection_threshold()
    lines = [_comparison(name, setup) for name, setup in _SETUPS.items()]
    return "\n".join([f"{FACTOR} times the size may cost {LIMIT:g} times as much", *lines])


def _comparison(name: str, setup: Setup) -> str:
    times = [min(_seconds(setup(factor)) for _ in range(_ROUNDS)) for factor in (1, FACTOR)]
    peaks = [_megabytes(setup(factor)) for factor in (1, FACTOR)]
    return f"  {name}: {_growth(times, 's')}, {_growth(peaks, 'MB')}"


def _seconds(work: Work) -> float:
    start = time.perf_counter()
    work()
    return time.perf_counter() - start


def _megabytes(work: Work) -> float:
    tracemalloc.start()
    try:
        work()
        return tracemalloc.get_traced_memory()[1] / 1e6
    finally:
        tracemalloc.stop()


def _growth(figures: list[float], unit: str) -> str:
    usual, large = figures
    verdict = "" if large <= LIMIT * usual else ", above the target"
    return f"{usual:.3f} and {large:.3f} {unit} ({large / usual:.1f} times{verdict})"
