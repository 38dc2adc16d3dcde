"""Cilium moves one minor version at a time, checked as the engine calls the cluster's identity."""

import pytest

from oxide_components.provider.identity import cluster_identity
from tests.support.fakes.pulumi.identities import NEW_CLUSTER, provider


def test_a_skipped_minor_version_is_rejected_with_steps_that_work(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(cluster_identity, "client_problem", lambda _talos_version: None)
    inputs = {**NEW_CLUSTER, "kubernetes_version": "1.33.10", "cilium_version": "1.18.5"}
    recorded = provider.create(provider.check({}, inputs).inputs).outs

    (failure,) = provider.check(recorded, {**inputs, "cilium_version": "1.20.5"}).failures
    assert "Cilium 1.18.5 cannot go directly to 1.20.5" in failure.reason
    assert "1.18 -> 1.19 -> 1.20" in failure.reason

    for version in ("1.19.11", "1.20.5"):
        checked = provider.check(recorded, {**inputs, "cilium_version": version})
        assert checked.failures == []
        recorded = provider.update("demo", recorded, checked.inputs).outs
