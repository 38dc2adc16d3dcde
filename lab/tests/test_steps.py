"""`make up` reports the slowest steps."""

import json
from pathlib import Path

from lab.steps import slowest


def _event(second: int, kind: str, name: str, provider: str = "hcloud") -> str:
    metadata = {"urn": f"urn:pulumi:lab::oxide::some:Type::{name}", "provider": provider}
    return json.dumps({"timestamp": second, kind: {"metadata": metadata}})


def test_slowest_steps_are_sorted_by_duration_and_exclude_components(tmp_path: Path) -> None:
    events = tmp_path / "events.json"
    lines = [
        _event(10, "resourcePreEvent", "cluster", provider=""),
        _event(10, "resourcePreEvent", "server"),
        _event(11, "resourcePreEvent", "bootstrap"),
        _event(12, "resourcePreEvent", "quick"),
        _event(12, "resOutputsEvent", "quick"),
        _event(14, "resOutputsEvent", "server"),
        json.dumps({"timestamp": 15, "summaryEvent": {}}),
        _event(75, "resOutputsEvent", "bootstrap"),
        _event(75, "resOutputsEvent", "cluster", provider=""),
    ]
    events.write_text("\n".join(lines))

    assert slowest(events) == "bootstrap 64 s, server 4 s"
    assert slowest(events, limit=1) == "bootstrap 64 s"
    assert slowest(tmp_path / "none") == ""
