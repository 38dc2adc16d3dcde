"""Cilium moves one minor version at a time, and never onto a kernel on which it crashes."""

import json
from contextlib import nullcontext
from typing import Any

import pytest

from oxide_components.errors import ConfigError
from oxide_components.provider.identity import cluster_identity
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.fakes.pulumi.identities import NEW_CLUSTER, provider


@pytest.fixture(autouse=True)
def _talosctl(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster_identity, "client_problem", lambda _talos_version: None)


def test_a_skipped_minor_version_is_rejected_with_steps_that_work() -> None:
    inputs = {**NEW_CLUSTER, "kubernetes_version": "1.33.10", "cilium_version": "1.18.5"}
    recorded = provider.create(provider.check({}, inputs).inputs).outs

    (failure,) = provider.check(recorded, {**inputs, "cilium_version": "1.20.5"}).failures
    assert "Cilium 1.18.5 cannot go directly to 1.20.5" in failure.reason
    assert "1.18 -> 1.19 -> 1.20" in failure.reason

    for version in ("1.19.11", "1.20.5"):
        checked = provider.check(recorded, {**inputs, "cilium_version": version})
        assert checked.failures == []
        recorded = provider.update("demo", recorded, checked.inputs).outs


def _running(talos: str, cilium: str) -> dict[str, Any]:
    inputs = {**NEW_CLUSTER, "talos_version": talos, "cilium_version": cilium}
    return provider.create(provider.check({}, inputs).inputs).outs


def _refusals(recorded: dict[str, Any], talos: str | None, cilium: str | None) -> str:
    inputs = {**NEW_CLUSTER, "talos_version": talos, "cilium_version": cilium}
    return "".join(failure.reason for failure in provider.check(recorded, inputs).failures)


def test_talos_is_not_upgraded_under_a_recorded_cilium_that_would_crash() -> None:
    recorded = _running("v1.14.9", "1.20.1")

    assert _refusals(recorded, None, None) == ""
    assert "1.20.1 crashes on the kernel of Talos 1.15" in _refusals(recorded, "v1.15.1", None)
    assert _refusals(recorded, "v1.15.1", "1.20.6") == ""


def test_cilium_is_rolled_back_only_after_talos() -> None:
    recorded = _running("v1.15.1", "1.20.6")

    assert "crashes on the kernel" in _refusals(recorded, None, "1.20.1")
    assert "keep 1.20.6 until" in _refusals(recorded, "v1.14.9", "1.20.1")
    assert _refusals(recorded, "v1.14.9", "1.20.6") == ""
    assert _refusals(_running("v1.14.9", "1.20.6"), "v1.14.9", "1.20.1") == ""


@pytest.mark.parametrize(
    ("talos", "cilium", "is_rejected"),
    [
        ("v1.15.0", {"version": "1.18.13"}, True),
        ("v1.15.0", {"version": "1.18.14"}, False),
        ("v1.15.0", {"version": "1.19.7"}, True),
        ("v1.15.0", {"version": "1.19.8"}, False),
        ("v1.15.0", {"version": "1.20.1"}, True),
        ("v1.15.0", {"version": "1.20.2"}, False),
        ("v1.14.9", {"version": "1.20.1"}, False),
        ("v1.15.0", {"version": "1.20.1", "chart": "oci://example.com/cilium"}, True),
        ("v1.15.0", {"version": "1.20.1", "chart": "./lab/charts/cilium"}, False),
        ("v1.15.0", {"version": "1.20.1", "values": {"image": {"tag": "v1.20.2"}}}, False),
    ],
)
def test_the_settings_reject_only_an_agent_that_is_known_to_crash(
    talos: str, cilium: dict[str, Any], is_rejected: bool
) -> None:
    with (
        pytest.raises(ConfigError, match="crashes on the kernel") if is_rejected else nullcontext()
    ):
        ClusterConfig.parse({"talosVersion": talos, "cilium": json.dumps(cilium)})
