"""
`pulumi up --target` skips new resources, which get no ID. Their outputs are unknown, or None if the
engine or the SDK is older.
"""

from functools import cache
from pathlib import Path
from typing import Any

import pulumi
import pulumi_kubernetes as kubernetes
import pytest

from oxide_components import Cluster
from tests.support.failed_program import program_failure
from tests.support.recording import Recorder, record, resolve
from tests.support.state_shape import cluster as with_every_type

SMALL = {"control_planes": 1, "workers": 1, "admin_cidrs": ["192.0.2.0/24"]}
_FULL = with_every_type(Path(__file__))

ADDITIONS = {
    "private load balancer": {"api": {"load_balancer": "private"}},
    "public load balancer": {"api": {"load_balancer": "public", "allow_public": True}},
    "control planes": {"control_planes": 3},
    "workers": {"workers": 12},
    "pool with a new image": {
        "worker_pools": [{"name": "arm", "count": 1, "server_type": "cax21"}]
    },
    "autoscaled pool": {
        "addons": {"cloud_controller": True},
        "worker_pools": [{"name": "burst", "autoscale": {"max": 2}, "server_type": "cax21"}],
    },
    "reverse DNS": {"control_planes": 3, "workers": 2, "network": {"rdns": "{name}.example.com"}},
    "add-ons": {"addons": {**_FULL["addons"], "metrics_server": True}},
    "IPsec": {"cilium": {"encryption": "ipsec"}},
    "rotation": {"credentials": {"generation": 2}},
}


def _program(arguments: dict[str, Any]) -> Cluster:
    cluster = Cluster("demo", arguments)
    kubernetes.Provider("own", kubeconfig=cluster.kubeconfig, cluster_identifier="demo")
    return cluster


@cache
def _small_cluster() -> Recorder:
    return record(lambda: _program(SMALL))


@pytest.mark.slow
@pytest.mark.parametrize("as_unknown", [True, False], ids=["unknown", "None"])
@pytest.mark.parametrize("addition", [*ADDITIONS, "the whole cluster"])
@pytest.mark.usefixtures("offline")
def test_the_program_ends_if_the_engine_skips_new_resources(
    addition: str, as_unknown: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = _small_cluster().registrations
    existing = {
        resource.urn for resource in before if addition in ADDITIONS or "Firewall" in resource.type
    }
    register = Recorder.RegisterResource
    skipped = []

    def register_or_skip(self: Recorder, request: Any) -> Any:
        response = register(self, request)
        if request.custom and response.urn not in existing:
            skipped.append(request.name)
            response.ClearField("id")
            response.ClearField("object")
            if hasattr(response, "unknown"):
                response.unknown = as_unknown
        return response

    monkeypatch.setattr(Recorder, "RegisterResource", register_or_skip)
    messages = []
    clusters = []
    monkeypatch.setattr(pulumi.log, "info", lambda text, *_: messages.append(text))
    arguments = {**SMALL, **ADDITIONS.get(addition, {})}
    if addition not in ADDITIONS:
        # The engine would reject the Kubernetes providers, which depend on the skipped resources.
        lines, declared = program_failure(lambda: _program(arguments))
        assert "run `pulumi up` without --target" in lines[0]
        assert "demo-firewall-worker" in declared
        return
    after = record(lambda: clusters.append(_program(arguments)))

    assert skipped
    assert after.named("demo-firewall-worker")
    assert after.named("demo-destroy-guard")
    # The engine updates providers and stack outputs in every run.
    for provider in after.of_type("pulumi:providers:kubernetes"):
        assert set(provider.dependencies).isdisjoint(skipped)
        assert isinstance(provider.inputs["kubeconfig"], str)
    outputs = {name: resolve(_known(output))[0] for name, output in clusters[0].outputs.items()}
    assert [name for name, value in outputs.items() if value is None] == []
    assert "//None" not in outputs["kubeconfig"]
    assert any(text.startswith("demo: 1 control plane and 1 worker, ") for text in messages)


def _known(value: Any) -> pulumi.Output[Any]:
    """The value, or None if a part of it is unknown."""
    return pulumi.Output.from_input(value).apply(lambda known: known)
