"""The closing message of a run, including that for a cluster whose outputs are lost."""

import pulumi
import pytest

from oxide_components import Cluster
from tests.support.recording import record

SMALL = {"control_planes": 1, "workers": 2, "admin_cidrs": ["203.0.113.7/32"]}


@pytest.fixture
def said(monkeypatch: pytest.MonkeyPatch, no_hetzner: None) -> list[str]:
    found: list[str] = []
    for level in ("info", "warn"):
        monkeypatch.setattr(f"pulumi.log.{level}", lambda text, *_, **__: found.append(text))
    return found


def _loop(cluster: Cluster) -> None:
    for name, value in cluster.outputs.items():
        pulumi.export(name, value)


def test_a_run_ends_with_nodes_versions_and_the_next_command(said: list[str]) -> None:
    shown: dict[str, object] = {}

    def build() -> None:
        cluster = Cluster("blue", SMALL)
        _loop(cluster)
        cluster.outputs["whatNext"].apply(lambda text: shown.update(alone=text))
        other = Cluster("green", SMALL)
        pulumi.export("second", other.outputs)
        other.outputs["whatNext"].apply(lambda text: shown.update(second=text))

    record(build)

    assert (
        "blue: 1 control plane and 2 workers, Talos v1.13.9, Kubernetes 1.35.4, Cilium 1.19.6"
        in said
    )
    assert shown == {
        "alone": 'eval "$(bin/oxide access)"',
        "second": 'eval "$(bin/oxide access --cluster second)"',
    }
    assert f"To use kubectl and talosctl, run: {shown['second']}" in said
    assert not any("another cluster" in text for text in said)


def test_outputs_that_take_the_place_of_another_clusters_are_warned_about(said: list[str]) -> None:
    def build() -> None:
        for name in ("blue", "green"):
            _loop(Cluster(name, SMALL))

    record(build)

    (warning,) = (text for text in said if "another cluster" in text)
    assert "does not find blue" in warning
    assert '`pulumi.export("blue", cluster.outputs)`' in warning
