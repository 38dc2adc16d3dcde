"""A program sends its configs to `oxide config`. test_config_command.py has the real engine."""

from collections.abc import Callable

import pulumi
import pytest

from oxide_components import Cluster, WorkerPool
from oxide_components.components.machine_config import dry_run
from tests.support.recording import record, resolve
from tests.support.secret_patches import STORED_AS_SECRET

SETTINGS = {"control_planes": 1, "workers": 1, "admin_cidrs": ["203.0.113.0/24"]}


def _received(build: Callable[[], None], monkeypatch: pytest.MonkeyPatch) -> dry_run.Received:
    monkeypatch.setattr(dry_run, "is_requested", lambda: True)
    with dry_run.receiving() as received:
        record(build)
    return received


@pytest.mark.usefixtures("no_hetzner")
def test_the_reported_configs_are_those_of_the_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HCLOUD_TOKEN", "t" * 64)
    clusters = []
    pools = [{"name": "burst", "autoscale": {"max": 2}}]
    settings = {**SETTINGS, "worker_pools": pools, "addons": {"cloud_controller": True}}

    received = _received(lambda: clusters.append(Cluster("prod", settings)), monkeypatch)

    texts = {config.name: config.text for config in received.configs}
    assert "oxide/pool: burst" in texts.pop("prod-burst")
    assert {name: (text, True) for name, text in texts.items()} == {
        node["name"]: resolve(node["machine_configuration"]) for node in clusters[0].nodes
    }
    assert received.secrets == set()


def test_secret_outputs_are_reported_for_masking(monkeypatch: pytest.MonkeyPatch) -> None:
    def build() -> None:
        join = Cluster("prod", SETTINGS).join
        join = {**join, "config_patches": pulumi.Output.secret([STORED_AS_SECRET])}
        WorkerPool("batch", {"join": join, "count": 1})

    received = _received(build, monkeypatch)

    (batch,) = (config for config in received.configs if config.pool == "batch")
    assert (batch.cluster, batch.node) == ("prod", "prod-batch-1")
    assert "planted-annotation" in batch.text
    assert received.secrets == {STORED_AS_SECRET}


def test_an_ordinary_update_reports_no_machine_configs() -> None:
    with dry_run.receiving() as received:
        record(lambda: Cluster("prod", SETTINGS))

    assert received.configs == []
