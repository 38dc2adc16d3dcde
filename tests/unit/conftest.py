"""Shared inputs of the component tests."""

from pathlib import Path
from typing import cast

import pytest

from oxide_components import ClusterArgs, JoinArgs
from tests.support.living import Living
from tests.support.recording import CLIENT_CONFIGURATION, FACTS, JOIN, snake


@pytest.fixture
def cluster() -> ClusterArgs:
    """Facts of a cluster with three control planes."""
    return cast(ClusterArgs, dict(FACTS))


@pytest.fixture
def join() -> JoinArgs:
    """The join data that a `Cluster` passes to its own pools. It has no talosconfig."""
    return cast(JoinArgs, {key: value for key, value in JOIN.items() if key != "talosconfig"})


@pytest.fixture
def client_configuration() -> dict[str, str]:
    """Talos client credentials."""
    return snake(CLIENT_CONFIGURATION)


@pytest.fixture
def living(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Living:
    """A running fake cluster with a fake clock."""
    return Living(monkeypatch, tmp_path)
