"""Which `hostPath` volumes and local PVs are erased with their node."""

import json
from typing import Any

import pytest

from oxide_components.cluster.scheduling.advice import erasure_reason
from oxide_components.cluster.scheduling.forecast import Forecast, Removal
from tests.support.fakes.kubernetes.scheduling import (
    OLD,
    Api,
    node_object,
    pod_object,
    selector_terms,
    volume_object,
)

BY_ID = "disk.symlinks.exists(link, link in ['/dev/disk/by-id/scsi-0HC_Volume_1001'])"


def _user_volume(selector: str, name: str = "data") -> str:
    provisioning = {"diskSelector": {"match": selector}}
    return json.dumps({"kind": "UserVolumeConfig", "name": name, "provisioning": provisioning})


def _pod(path: str, owner: str = "Deployment") -> dict[str, Any]:
    pod = pod_object(volumes=[{"hostPath": {"path": path}}])
    pod["metadata"]["ownerReferences"][0]["kind"] = owner
    return pod


def _removal(pods: list[Any], config: str = "", volumes: tuple[Any, ...] = ()) -> Removal:
    api = Api(pods, [node_object("demo-worker-1", "nbg1")], [*volumes])
    return Forecast(api, config_of=lambda _: config).removal([OLD])


@pytest.mark.parametrize(
    "config",
    [
        "",
        json.dumps({"kind": "UserVolumeConfig", "name": "data", "volumeType": "directory"}),
        _user_volume("system_disk"),
        _user_volume(BY_ID, name="other"),
    ],
    ids=["unknown", "directory", "partition", "another volume at Hetzner"],
)
@pytest.mark.parametrize("path", ["/var/mnt/data", "/var/mnt/data/shop"])
def test_a_host_path_in_a_user_volume_keeps_its_node(config: str, path: str) -> None:
    reason = str(erasure_reason(_removal([_pod(path)], config)))

    assert f"hostPath {path} of pod shop/db-0 would be erased" in reason
    assert reason.endswith(f"run `kubectl drain {OLD} --ignore-daemonsets --delete-emptydir-data`")


@pytest.mark.parametrize(
    "pod",
    [_pod("/var/mnt/data", "DaemonSet"), _pod("/var/log", "DaemonSet"), _pod("/var/log")],
    ids=["a collector's buffer", "a collector's logs", "not a user volume"],
)
def test_other_host_paths_block_nothing_and_need_no_config(pod: dict[str, Any]) -> None:
    api = Api([pod], [node_object("other")], [])
    forecast = Forecast(api, config_of=lambda _: pytest.fail("the config was read"))

    assert forecast.removal([OLD]).local_data.volumes == {}


@pytest.mark.parametrize("selector", [BY_ID, "!system_disk", "disk.dev_path == '/dev/sdb'"])
def test_a_user_volume_on_a_hetzner_volume_blocks_nothing(selector: str) -> None:
    volume = volume_object("data")
    volume["spec"]["local"] = {"path": "/var/mnt/data/pvc-1"}
    on_node = selector_terms(OLD, key="kubernetes.io/hostname")
    volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"] = on_node
    pods = [_pod("/var/mnt/data")]

    assert len(_removal(pods, "", (volume,)).local_data.volumes) == 2
    assert _removal(pods, _user_volume(selector), (volume,)).local_data.volumes == {}
