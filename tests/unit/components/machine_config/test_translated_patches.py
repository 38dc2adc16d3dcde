"""Each kind of node gets the translation of a Talos 1.14 document."""

from typing import Any

import pulumi
import pytest

from oxide_components import Cluster, WorkerPool
from oxide_components.common.formats import go_yaml
from tests.support.patch_settings import document
from tests.support.recording import Recorder, record, resolve

IMAGE = "ghcr.io/siderolabs/kubelet:v1.36.6"
NEW = document("KubeletConfig", image=IMAGE, config={"maxPods": 77})
OLD = {"machine": {"kubelet": {"extraConfig": {"maxPods": 77}}}}


def _provider_patches(recorder: Recorder) -> list[list[str]]:
    return sorted(args["configPatches"] for _, args in recorder.invokes if "configPatches" in args)


@pytest.mark.usefixtures("no_hetzner")
def test_all_nodes_get_the_same_patches_from_both_forms(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HCLOUD_TOKEN", "t" * 64)
    joins = []

    def build(patch: Any) -> None:
        settings = {
            "control_planes": 1,
            "workers": 1,
            "admin_cidrs": ["203.0.113.0/24"],
            "addons": {"cloud_controller": True},
            "worker_pools": [{"name": "burst", "autoscale": {"max": 2}}],
            "talos": {"patches": {"all": [patch]}},
        }
        joins.append(Cluster("prod", settings).join)
        secret = pulumi.Output.secret(go_yaml.dump(patch))
        WorkerPool("batch", {"join": joins[-1], "count": 1, "config_patches": [secret]})

    old_form_patches = _provider_patches(record(lambda: build(OLD)))
    new_form_patches = _provider_patches(record(lambda: build(NEW)))

    assert len(new_form_patches) == 4
    assert new_form_patches == old_form_patches
    assert resolve(joins[-1]["config_patches"]) == ([go_yaml.dump(OLD)], True)
