"""Fixtures for all tests of the product."""

import threading

import pytest


@pytest.fixture(autouse=True)
def _no_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    """A process remembers the uid of each cluster by its name, which most tests call demo, and who is to leave it."""
    monkeypatch.setattr("oxide_components.hetzner.ownership._uids", {})
    monkeypatch.setattr("oxide_components.nodes.departures._open", set())
    monkeypatch.setattr("oxide_components.engine.progress._program", threading.Event())
