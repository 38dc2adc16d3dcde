"""`pulumi up --target` skips new resources. They get no id, and their outputs are None."""

from pathlib import Path
from typing import Any

import pytest

from oxide_components import Cluster
from tests.recorded import cluster as with_every_type

from .recording import Recorder, record, resolve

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


@pytest.mark.parametrize("addition", [*ADDITIONS, "the whole cluster"])
def test_the_program_ends_if_the_engine_skips_new_resources(
    addition: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HCLOUD_TOKEN", "planted")
    monkeypatch.setattr("oxide_components.settings.cluster_config._hetzner", lambda _: None)
    before = record(lambda: Cluster("demo", SMALL) and None).registrations
    existing = {one.urn for one in before if addition in ADDITIONS or "Firewall" in one.type}
    register, skipped = Recorder.RegisterResource, []

    def register_or_skip(self: Recorder, request: Any) -> Any:
        response = register(self, request)
        if request.custom and response.urn not in existing:
            skipped.append(request.name)
            response.ClearField("id")
            response.ClearField("object")
        return response

    monkeypatch.setattr(Recorder, "RegisterResource", register_or_skip)
    arguments, clusters = {**SMALL, **ADDITIONS.get(addition, {})}, []
    after = record(lambda: clusters.append(Cluster("demo", arguments)))

    assert skipped
    assert after.named("demo-firewall-worker")
    assert after.named("demo-destroy-guard")
    if addition in ADDITIONS:
        # Users and the Kubernetes provider keep credentials that work.
        for credentials in (clusters[0].kubeconfig, clusters[0].talosconfig):
            assert isinstance(resolve(credentials)[0], str)
