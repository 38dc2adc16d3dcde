"""Data that the components of a program share during one run. A process can have many runs."""

from typing import Any

from pulumi.runtime.settings import get_monitor


def program_data(topic: str) -> dict[Any, Any]:
    """Return the current run's dictionary for a topic. It is empty at first."""
    # Each run has its own monitor. A WeakKeyDictionary would never free a run and its secrets,
    # because every Output refers to the monitor.
    monitor = get_monitor()
    if monitor is None:
        return {}
    data: dict[Any, Any] = vars(monitor).setdefault(f"_oxide_{topic}", {})
    return data
