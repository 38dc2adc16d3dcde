"""Which pods a drain would move away from the data on their node's disk."""

import json
from dataclasses import replace
from typing import Any

import pytest

from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.scheduling import HOST, Place
from oxide_components.cluster.nodes.steps import is_spared
from oxide_components.cluster.nodes.view import Goal, NodeView, Power
from oxide_components.cluster.scheduling.advice import erasure_reason, separation_reason
from oxide_components.cluster.scheduling.forecast import Change, Forecast, Removal
from oxide_components.cluster.scheduling.refusals import removal_refusal
from oxide_components.common.facts.nodes import WantedNode
from tests.support.fakes.kubernetes.scheduling import (
    OLD,
    Api,
    node_object,
    selector_terms,
    volume_object,
)

OTHER = "demo-db-2"
AUTOSCALED = "--nodes=0:3:cx33:nbg1:demo-burst-1a2b"
CLAIM = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
APART = {
    "podAntiAffinity": {
        "requiredDuringSchedulingIgnoredDuringExecution": [
            {"topologyKey": HOST, "labelSelector": {"matchLabels": {"app": "db"}}}
        ]
    }
}


def _pod(kind: str = "StatefulSet", path: str = "/var/mnt/data", **spec: Any) -> dict[str, Any]:
    name = "db-5d9c" if kind == "ReplicaSet" else "db"
    return {
        "metadata": {
            "name": "db-0",
            "namespace": "shop",
            "labels": {"app": "db", "pod-template-hash": "5d9c"},
            "ownerReferences": [{"kind": kind, "name": name, "uid": "1", "controller": bool(kind)}],
        },
        "spec": {
            "nodeName": OLD,
            "containers": [{"volumeMounts": [{"name": "data"}]}],
            "volumes": [{"name": "data", "hostPath": {"path": path}}],
            **spec,
        },
    }


def _with_node_name(pod: dict[str, Any]) -> dict[str, Any]:
    pod["metadata"]["managedFields"] = [{"fieldsV1": {"f:spec": {"f:nodeName": {}}}}]
    return pod


def _volume(**source: Any) -> dict[str, Any]:
    volume = volume_object("data")
    terms = selector_terms("db", key="pool")
    volume["spec"] |= {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}, **source}
    return volume


def _api(*pods: dict[str, Any], volume: Any = None, nodes: tuple[str, ...] = (OTHER,)) -> Api:
    here = [pod for pod in pods if pod["spec"]["nodeName"] == OLD]
    others = [node_object(name, "nbg1", pool="db") for name in nodes]
    api = Api(here, others, [volume] if volume else [])
    api.answers = {**api.answers, "/api/v1/namespaces/shop/pods": [*pods]}
    return api


def _reason(api: Api, config_of: Any = None, **change: Any) -> str | None:
    return separation_reason(Forecast(api, Change(**change), config_of).restart(OLD))


def _removal(api: Api) -> Removal:
    return Forecast(api).removal([OLD])


def _take_down(api: Api) -> None:
    api.answers["/api/v1/nodes"][0]["status"]["conditions"][0]["status"] = "Unknown"


@pytest.mark.parametrize(
    ("kind", "fix"),
    [
        ("ReplicaSet", "`kubectl -n shop patch deployment db -p '"),
        ("StatefulSet", "`kubectl -n shop patch statefulset db -p '"),
        ("Job", f"let shop/db-0 finish, or give it the nodeSelector {HOST}: {OLD}"),
    ],
)
def test_a_pod_that_writes_to_a_host_path_gets_a_fix_for_its_kind(kind: str, fix: str) -> None:
    reason = str(_reason(_api(_pod(kind))))

    assert "pod shop/db-0 (hostPath /var/mnt/data) would start on another node" in reason
    assert fix in reason


@pytest.mark.parametrize(
    "pod",
    [
        _pod("DaemonSet"),
        _pod(""),
        _pod(containers=[{"volumeMounts": [{"name": "data", "readOnly": True}]}]),
        _pod(path="/var/log"),
        _pod(nodeSelector={HOST: OLD}),
        _with_node_name(_pod("ReplicaSet")),
        _with_node_name(_pod("InstanceManager", "/var/mnt/longhorn/logs")),
        _with_node_name(_pod("BackingImageManager", "/var/mnt/longhorn")),
    ],
    ids=[
        "DaemonSet",
        "no controller",
        "read-only",
        "no user volume",
        "nodeSelector",
        "nodeName",
        "Longhorn's instance manager",
        "Longhorn's image manager",
    ],
)
def test_pods_that_stay_or_write_nothing_pass(pod: dict[str, Any]) -> None:
    api = _api(pod)
    api.groups = [AUTOSCALED]

    assert _reason(api) is None


def test_the_patch_starts_one_writer_even_on_a_tainted_and_cordoned_node() -> None:
    own = {"key": "gpu", "operator": "Exists"}
    api = _api(_pod("ReplicaSet", tolerations=[own]))
    keys = "db", "gpu", "node.kubernetes.io/unschedulable"
    taints = [{"key": key, "effect": "NoSchedule"} for key in keys]
    api.answers["/api/v1/nodes"][0]["spec"] = {"unschedulable": True, "taints": taints}

    reason = str(_reason(api))

    patch = json.loads(reason.split("'")[1])["spec"]
    assert f"`kubectl uncordon {OLD}`, then" in reason
    assert patch["strategy"] == {"type": "Recreate", "rollingUpdate": None}
    assert patch["template"]["spec"]["tolerations"] == [own, {"key": "db", "operator": "Exists"}]


def test_an_init_container_counts_as_a_writer() -> None:
    assert _reason(_api(_pod(containers=[], initContainers=[{"volumeMounts": [{"name": "data"}]}])))


def test_the_only_worker_passes_until_another_one_can_come() -> None:
    api = _api(_pod(nodeSelector={"kubernetes.io/os": "linux"}), nodes=())
    assert _reason(api) is None

    api.groups = [AUTOSCALED]
    assert _reason(api)


def test_a_label_of_one_node_pins_a_pod_although_nodes_are_planned() -> None:
    api = _api(_pod(nodeSelector={"pool": "db"}), nodes=())
    api.groups = [AUTOSCALED]

    assert _reason(api, coming=[Place.planned("nbg1", "worker", "demo-worker-1")]) is None


def test_a_user_volume_on_a_hetzner_volume_passes() -> None:
    provisioning = {"diskSelector": {"match": "disk.model == 'Volume'"}}
    config = json.dumps({"kind": "UserVolumeConfig", "name": "data", "provisioning": provisioning})

    assert _reason(_api(_pod()), config_of=lambda _: config) is None


def test_a_node_that_is_down_passes() -> None:
    api = _api(_pod())
    _take_down(api)

    assert _reason(api) is None


def test_replicas_on_several_nodes_are_not_pinned_to_one() -> None:
    reason = str(_reason(_api(_pod(), _pod(nodeName=OTHER))))

    assert "give each replica of shop/db-0 a local PersistentVolume" in reason
    assert "kubectl" not in reason


def test_replicas_that_avoid_each_other_pass_unless_a_node_is_free() -> None:
    pods = _pod(affinity=APART), _pod(affinity=APART, nodeName=OTHER)

    assert _reason(_api(*pods)) is None
    assert _reason(_api(*pods, nodes=(OTHER, "demo-db-3")))


def test_a_new_taint_moves_only_the_pods_that_do_not_tolerate_it() -> None:
    config = "machine: {kubelet: {extraConfig: {registerWithTaints: %s}}}"
    wanted = WantedNode(
        name=OLD,
        role="worker",
        pool="db",
        server_type="cx33",
        talos_version="v1.14.8",
        config=config % "[{key: db, effect: NoExecute}]",
    )
    node = NodeView(name=OLD, is_control_plane=False, power=Power.ON, config=config % "[]")
    tolerant = Pod(_pod(tolerations=[{"key": "db", "operator": "Exists"}]))

    assert is_spared(node, wanted, tolerant)
    assert not is_spared(node, wanted, Pod(_pod()))
    assert not is_spared(replace(node, talos_version="v1.14.7"), wanted, tolerant)
    assert not is_spared(replace(node, goal=Goal.NEW_ADDRESS), wanted, tolerant)


@pytest.mark.parametrize("kind", ["local", "hostPath"])
def test_a_path_that_matches_several_nodes_is_not_replicated(kind: str) -> None:
    api = _api(_pod(volumes=[CLAIM]), volume=_volume(**{kind: {"path": "/var/mnt/data"}}))
    erasure = str(erasure_reason(_removal(api)))

    assert "pod shop/db-0 (PVC shop/data)" in str(_reason(api))
    assert "PVC shop/data would be erased" in erasure
    # The pod takes the PVC along, so a deletion would never end.
    assert erasure.endswith(f"`kubectl drain {OLD} --ignore-daemonsets --delete-emptydir-data`")


def test_an_unused_path_may_be_on_any_node_that_matches() -> None:
    removal = _removal(_api(volume=_volume(local={"path": "/var/mnt/data"})))

    assert "`kubectl -n shop delete pvc data`" in str(erasure_reason(removal))


def test_a_path_in_use_elsewhere_keeps_only_a_node_that_is_down() -> None:
    pod = _pod(volumes=[CLAIM], nodeName=OTHER)
    api = _api(pod, volume=_volume(local={"path": "/var/mnt/data"}))
    removal = _removal(api)
    assert (erasure_reason(removal), removal.local_data.doubtful_claims) == (None, ["shop/data"])

    _take_down(api)
    assert _removal(api).local_data.claims == {"shop/data": OLD}


def test_replicated_storage_passes() -> None:
    api = _api(_pod(volumes=[CLAIM]), volume=_volume(csi={"driver": "driver.longhorn.io"}))

    assert _reason(api) is None
    assert removal_refusal(api, _removal(api)) is None


def test_a_terminating_pod_keeps_only_a_node_that_is_down() -> None:
    pod = _pod()
    pod["metadata"]["deletionTimestamp"] = "2027-01-01T00:00:00Z"
    api = _api(pod)
    assert _removal(api).local_data.volumes == {}

    _take_down(api)
    assert str(erasure_reason(_removal(api))).endswith(f"`kubectl delete node {OLD}`")
