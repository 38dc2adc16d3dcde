"""Finds the slowest steps of a Pulumi run in its event log."""

import json
from pathlib import Path
from typing import Any


def slowest(events: Path, limit: int = 5) -> str:
    """
    Returns the slowest steps with their durations. Empty if no step took a second.

    Args:
        events: the file of `pulumi --event-log`, with one event per line.
        limit: the maximum number of steps.
    """
    start_times: dict[str, int] = {}
    durations: dict[str, int] = {}
    lines = events.read_text().splitlines() if events.exists() else []
    for event in map(json.loads, lines):
        if urn := _resource(event.get("resourcePreEvent")):
            start_times[urn] = event["timestamp"]
        elif urn := _resource(event.get("resOutputsEvent")):
            durations[urn] = event["timestamp"] - start_times.get(urn, event["timestamp"])
    longest = sorted(durations, key=lambda urn: durations[urn], reverse=True)[:limit]
    return ", ".join(f"{_name(urn)} {durations[urn]} s" for urn in longest if durations[urn])


def _resource(event: dict[str, Any] | None) -> str:
    """
    Returns an event's URN. Empty for a component, whose duration is only that of its children.
    """
    metadata = (event or {}).get("metadata", {})
    return str(metadata["urn"]) if metadata.get("provider") else ""


def _name(urn: str) -> str:
    return urn.rsplit("::", 1)[-1]
