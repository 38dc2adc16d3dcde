"""Pulumi interrupts a program whenever a resource fails. That must not print a traceback."""

import signal

import pytest

import oxide_components as oxide
from oxide_components.components import assembly

from .recording import record
from .test_composition import _compose


@pytest.mark.parametrize("owns_process", [True, False])
@pytest.mark.parametrize(
    "build", [_compose, lambda: oxide.Cluster("c", {"admin_cidrs": ["203.0.113.7"]})]
)
def test_a_cluster_handles_the_signal_only_in_a_process_that_pulumi_started(
    build, owns_process, monkeypatch
):
    handled = []
    monkeypatch.setenv("HCLOUD_TOKEN", "planted")
    monkeypatch.setattr("oxide_components.settings.cluster_config._hetzner", lambda _: None)
    monkeypatch.setattr(assembly, "owns_process", lambda: owns_process)
    monkeypatch.setattr(signal, "signal", lambda number, _: handled.append(number))

    record(lambda: build() and None)

    assert handled == ([signal.SIGINT] if owns_process else [])
