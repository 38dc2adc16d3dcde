"""The closing message of a run, including that for a cluster whose outputs are lost."""

import pulumi
import pytest

from oxide_components import Cluster, testing
from oxide_components.engine.history import PREVIOUS_HISTORY
from tests.support.recording import record

SMALL = {"control_planes": 1, "workers": 2, "admin_cidrs": ["203.0.113.7/32"]}


@pytest.fixture
def messages(monkeypatch: pytest.MonkeyPatch, no_hetzner: None) -> list[str]:
    logged: list[str] = []
    for level in ("info", "warn"):
        monkeypatch.setattr(f"pulumi.log.{level}", lambda text, *_, **__: logged.append(text))
    return logged


def _export_outputs(cluster: Cluster) -> None:
    for name, value in cluster.outputs.items():
        pulumi.export(name, value)


def test_a_run_ends_with_nodes_versions_and_the_next_command(messages: list[str]) -> None:
    shown: dict[str, object] = {}

    def build() -> None:
        cluster = Cluster("blue", SMALL)
        _export_outputs(cluster)
        cluster.outputs["whatNext"].apply(lambda text: shown.update(alone=text))
        other = Cluster("green", SMALL)
        pulumi.export("second", other.outputs)
        other.outputs["whatNext"].apply(lambda text: shown.update(second=text))

    record(build)

    assert (
        "blue: 1 control plane and 2 workers, Talos v1.13.9, Kubernetes 1.35.4, Cilium 1.19.6"
        in messages
    )
    assert shown == {
        "alone": 'eval "$(bin/oxide access)"',
        "second": 'eval "$(bin/oxide access --cluster second)"',
    }
    assert f"To use kubectl and talosctl, run: {shown['second']}" in messages
    assert not any("another cluster" in text for text in messages)


def test_overwriting_the_outputs_of_another_cluster_gets_a_warning(messages: list[str]) -> None:
    def build() -> None:
        for name in ("blue", "green"):
            _export_outputs(Cluster(name, SMALL))

    record(build)

    (warning,) = (text for text in messages if "another cluster" in text)
    assert "does not find blue" in warning
    assert '`pulumi.export("blue", cluster.outputs)`' in warning


@pytest.mark.parametrize(
    ("change", "is_shown"),
    [
        ({}, False),
        ({"workers": 3}, False),
        ({"control_planes": 3}, True),
        ({"api_hostname": "api.example.com"}, True),
    ],
)
def test_a_later_update_names_the_command_only_if_its_files_change(
    messages: list[str], change: dict[str, object], is_shown: bool
) -> None:
    first = testing.run(lambda: Cluster("blue", SMALL))
    history = first.named("blue-destroy-guard").inputs["history"]
    assert any("To use kubectl" in text for text in messages)
    messages.clear()

    mocks = testing.Mocks({PREVIOUS_HISTORY: {"history": history}})
    testing.run(lambda: Cluster("blue", SMALL | change), mocks=mocks)

    assert any(text.startswith("blue: ") for text in messages)
    assert any("To use kubectl" in text for text in messages) == is_shown
