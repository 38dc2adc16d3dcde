"""Which Kubernetes version new machine configs get. tests/model has whole updates."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from oxide_components import Cluster, WorkerPool
from oxide_components.provider.nodes import running_kubernetes
from oxide_components.provider.nodes.running_kubernetes import (
    RunningKubernetes,
    RunningKubernetesLifeCycle,
)
from tests.support import recording
from tests.support.fakes.nodes.cluster import service_text
from tests.support.fakes.nodes.scripted_talosctl import output, write_talosctl
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle

OLD = "1.35.4"
NEW = "1.36.1"


@pytest.fixture
def _runs_old(monkeypatch: pytest.MonkeyPatch, offline: None) -> None:
    original_call = recording._ProviderMocks.call

    def call(mocks: Any, args: Any) -> Any:
        return (
            {"version": OLD}
            if args.token == RunningKubernetes.type_token
            else original_call(mocks, args)
        )

    monkeypatch.setattr(recording._ProviderMocks, "call", call)
    monkeypatch.setitem(recording.IDENTITY, "kubernetes_version", NEW)


@pytest.mark.usefixtures("_runs_old")
@pytest.mark.parametrize(
    ("rollout", "autoscaled"), [({}, NEW), ({"pause": True}, OLD), ({"canary": ["burst"]}, OLD)]
)
def test_autoscaled_and_separate_pools_get_no_version_before_the_api_servers(
    rollout: dict[str, Any], autoscaled: str
) -> None:
    def program() -> None:
        settings: Any = {
            "admin_cidrs": ["203.0.113.7/32"],
            "control_planes": 1,
            "workers": 0,
            "kubernetes_version": NEW,
            "addons": {"cloud_controller": True},
            "worker_pools": [{"name": "burst", "autoscale": {"max": 1}}],
            "rollout": rollout,
        }
        WorkerPool("beside", {"join": Cluster("demo", settings).join, "count": 1})

    calls = [recording._plain(args) for _, args in recording.record(program).invokes]
    versions = {
        pool: {
            call["kubernetesVersion"]
            for call in calls
            if f"oxide/pool: {pool}" in str(call.get("configPatches"))
        }
        for pool in ("burst", "beside")
    }

    # The autoscaler gets its config after the upgrade, a separate pool at any time.
    assert versions == {"burst": {autoscaled}, "beside": {OLD}}


@pytest.mark.parametrize(
    ("last_run", "this_run", "version"),
    [
        ({"version": OLD}, {}, OLD),
        ({"held": "rollout.pause"}, {}, OLD),
        ({}, {"held": "rollout.pause"}, OLD),
        # A restore must not start older API servers on the data of newer ones.
        ({}, {}, NEW),
    ],
)
def test_without_control_plane_servers_the_version_comes_from_the_last_run(
    monkeypatch: pytest.MonkeyPatch,
    last_run: dict[str, str],
    this_run: dict[str, str],
    version: str,
) -> None:
    monkeypatch.setattr(running_kubernetes, "oldest_api_server", lambda *_, **__: None)
    monkeypatch.setattr("oxide_components.cluster.nodes.running_kubernetes._servers", lambda _: [])
    life_cycle = DictLifeCycle(RunningKubernetesLifeCycle())
    inputs = {"cluster_name": "demo", "version": NEW}

    checked = life_cycle.check({**inputs, "running": OLD, **last_run}, inputs | this_run)

    assert life_cycle.call(inputs) == {"version": version}
    assert checked.inputs["running"] == OLD


@pytest.mark.parametrize(
    ("version", "etcd_size", "containers", "is_rejected"),
    [
        (NEW, "20 kB", "", True),
        (OLD, "20 kB", "", False),
        (NEW, "1.2 MB", "", False),
        (NEW, "20 kB", "kube-system/pod:kube-apiserver:51c7 image 0 CONTAINER_EXITED", False),
    ],
    ids=["corrected version", "same version", "cluster that has run", "image exists"],
)
def test_a_new_version_is_rejected_only_if_the_first_one_cannot_start(
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    version: str,
    etcd_size: str,
    containers: str,
    is_rejected: bool,
) -> None:
    config = f"{{cluster: {{apiServer: {{image: 'registry.k8s.io/kube-apiserver:v{OLD}'}}}}}}"
    responses = {
        "etcd status": output("NODE   LEADER   DB SIZE", f"node   a1       {etcd_size}"),
        "service": output(service_text()),
        "containers": output(containers),
        "get machineconfig": output(json.dumps({"spec": config})),
    }
    write_talosctl(tmp_path, {"10.0.0.11": responses})
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(running_kubernetes, "oldest_api_server", lambda *_, **__: OLD)
    first = {"name": "demo-cp-1", "private_address": "10.0.0.11", "public_address": "192.0.2.1"}
    inputs = {"cluster_name": "demo", "talosconfig": "{}", "control_planes": [first]}

    checked = DictLifeCycle(RunningKubernetesLifeCycle()).check(
        {**inputs, "version": OLD, "running": OLD}, {**inputs, "version": version}
    )

    assert len(checked.failures) == is_rejected
    for failure in checked.failures:
        assert re.search(f"`pulumi destroy`.*set kubernetesVersion {OLD}`", failure.reason)
