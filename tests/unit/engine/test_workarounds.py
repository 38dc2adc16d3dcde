"""
The workarounds that only affect messages change no decision when they break.

The others are broken in test_changed_sdk, test_private_names, test_node, test_destroy_guard,
test_orphans and test_host_engine.
"""

import os
import re
from contextlib import nullcontext

import pytest

import oxide_components as oxide
from oxide_components.commands import advice
from oxide_components.commands.__main__ import main
from oxide_components.engine import own_process, stack_traces, wording
from oxide_components.provider.identity import cluster_identity
from tests.support.composed_cluster import ADMINS
from tests.support.fakes.pulumi.engine import Engine, FailedError
from tests.support.recording import record_with_stack_traces

pytestmark = pytest.mark.usefixtures("offline")


def _cluster():
    arguments = {"admin_cidrs": ADMINS, "control_planes": 1, "workers": 1}
    return record_with_stack_traces(lambda: oxide.Cluster("c", arguments))


def test_a_cluster_keeps_its_resources_without_the_frame_limit_and_without_sources(monkeypatch):
    def resources():
        return {(resource.type, resource.name) for resource in _cluster().registrations}

    monkeypatch.setattr(own_process, "owns_process", lambda: True)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    expected = resources()
    monkeypatch.setattr(stack_traces, "limited_stack_traces", nullcontext)
    monkeypatch.setattr("inspect.getsource", lambda _: pytest.fail("read a source file"))

    assert resources() == expected


def test_a_refusal_that_cannot_be_reworded_still_stops_the_update(monkeypatch):
    inputs = _cluster().named("c-identity").inputs
    monkeypatch.setattr(cluster_identity, "client_problem", lambda _: None)
    monkeypatch.setattr(cluster_identity, "config_refusals", lambda *_: [])
    monkeypatch.delenv("HCLOUD_TOKEN")
    engine = Engine(cluster_identity.ClusterIdentity, project="shop")
    engine.up(inputs)
    renamed = {**inputs, "cluster_name": "other"}
    with pytest.raises(FailedError, match="shop:clusterName"):
        engine.up(renamed)

    monkeypatch.setattr(wording, "_NAMESPACE", re.compile("matches nothing"))

    with pytest.raises(FailedError, match="oxide:clusterName"):
        engine.up(renamed)


def test_a_command_whose_advice_cannot_be_completed_still_stops(monkeypatch, capsys, tmp_path):
    pulumi = tmp_path / "pulumi"
    pulumi.write_text("#!/bin/sh\necho '{}'\n")
    pulumi.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    command = ["replace", "demo-worker-1", "--yes", "--stack", "staging"]
    assert main(command) == 1
    assert "`pulumi up --stack staging`" in capsys.readouterr().err

    monkeypatch.setattr(advice, "_ADVISED", re.compile("matches nothing"))

    assert main(command) == 1
    assert "`pulumi up`" in capsys.readouterr().err
