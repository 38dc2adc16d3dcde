"""New and existing nodes are registered with the cloud controller."""

from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

import pytest

from oxide_components.cluster.addons import cloud_controller
from oxide_components.cluster.addons.cloud_controller import UNINITIALISED
from oxide_components.errors import OxideError
from oxide_components.provider.addons.cloud_nodes import CloudNodesLifeCycle
from tests.support.fakes.kubernetes.stored_objects import NODES, SYSTEM, StoredObjects
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle

UNINITIALISED_TAINT = {"key": UNINITIALISED, "value": "true", "effect": "NoSchedule"}
DEDICATED = {"key": "dedicated", "value": "db", "effect": "NoSchedule"}


class Cluster(StoredObjects):
    """Nodes, two pods, and a controller that initializes a node on each poll."""

    def __init__(self) -> None:
        super().__init__()
        self.add_pod("shop", "web", "a")
        self.add_pod("shop", "bystander", "b")
        self.controller_runs = True
        self.before_request = self._initialize

    def add_node(self, name: str, provider_id: str = "", *taints: dict[str, str]) -> None:
        self.objects[f"{NODES}/{name}"] = {
            "metadata": {"name": name, "resourceVersion": "5"},
            "spec": {"providerID": provider_id, "taints": list(taints)},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        }

    def machine(self, _talosctl: object, name: str, *_: object) -> SimpleNamespace:
        """A node whose kubelet registers at a restart."""

        def restart(*_: str) -> None:
            if name not in self.named(NODES):
                self.add_node(name, "", UNINITIALISED_TAINT)

        return SimpleNamespace(run_once=restart)

    def _initialize(self, _method: str, path: str) -> None:
        spec = self.objects.get(path, {}).get("spec", {})
        if UNINITIALISED_TAINT in spec.get("taints", ()) and self.controller_runs:
            spec["taints"].remove(UNINITIALISED_TAINT)
            spec["providerID"] = "hcloud://1"


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    cluster = Cluster()
    monkeypatch.setattr(cloud_controller, "KubernetesApi", lambda _: cluster.client())
    monkeypatch.setattr(cloud_controller, "Talosctl", nullcontext)
    monkeypatch.setattr(cloud_controller, "TalosNode", cluster.machine)
    monkeypatch.setattr(cloud_controller, "TIMEOUT", 0.0)
    return cluster


def ensure(*names: str) -> None:
    DictLifeCycle(CloudNodesLifeCycle()).create(
        {"cluster_name": "demo", "nodes": list(names), "kubeconfig": "k", "urn": None}
    )


def test_a_node_without_a_provider_id_is_initialized_and_keeps_its_taints(
    cluster: Cluster,
) -> None:
    cluster.add_node("old", "", DEDICATED)
    cluster.add_node("known", "hcloud://2")

    ensure("old", "known", "missing")

    assert cluster.writes == [("PATCH", f"{NODES}/old")]
    assert cluster.named(NODES)["old"]["spec"] == {
        "providerID": "hcloud://1",
        "taints": [DEDICATED],
    }


def test_a_taint_that_is_added_concurrently_is_not_overwritten(cluster: Cluster) -> None:
    cluster.add_node("old")
    node = cluster.named(NODES)["old"]

    def add_taint(method: str, _path: str) -> None:
        if method == "PATCH":
            node["spec"]["taints"] = [DEDICATED]
            node["metadata"]["resourceVersion"] = "6"

    cluster.before_request = add_taint
    with pytest.raises(OxideError, match="409"):
        ensure("old")

    assert node["spec"]["taints"] == [DEDICATED]


def test_the_error_for_an_uninitialized_node_points_to_the_controllers_log(
    cluster: Cluster,
) -> None:
    cluster.add_node("new", "", UNINITIALISED_TAINT)
    cluster.controller_runs = False

    with pytest.raises(
        OxideError, match=r"has the taint.*`talosctl -n NODE logs --namespace cri ID`"
    ):
        ensure("new")

    assert cluster.writes == []


def test_a_new_node_is_a_diff_but_a_new_node_order_is_not() -> None:
    provider = DictLifeCycle(CloudNodesLifeCycle())

    assert provider.diff("x", {"nodes": ["a"]}, {"nodes": ["a", "b"]}).changes
    assert not provider.diff("x", {"nodes": ["b", "a"]}, {"nodes": ["a", "b"]}).changes


def on_server(server_id: str) -> dict[str, Any]:
    return {"nodes": ["a"], "server_ids": {"a": server_id}, "addresses": {"a": "10.0.1.2"}}


@pytest.mark.parametrize("was_interrupted", [False, True])
def test_a_node_with_a_new_server_loses_the_old_provider_id_and_its_pods(
    cluster: Cluster, was_interrupted: bool
) -> None:
    if not was_interrupted:
        cluster.add_node("a", "hcloud://7")
    provider = DictLifeCycle(CloudNodesLifeCycle())

    assert provider.diff("x", on_server("7"), on_server("1")).changes
    provider.update("x", on_server("7"), on_server("1"))

    assert cluster.named(NODES)["a"]["spec"] == {"providerID": "hcloud://1", "taints": []}
    assert cluster.paths_of("DELETE") == [f"{NODES}/a", "/api/v1/namespaces/shop/pods/web"]


def test_a_node_of_an_earlier_release_keeps_its_pods_and_gets_a_warning(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(cloud_controller, "log_warning", lambda _, text: warnings.append(text))
    cluster.add_node("a", "hcloud://7")

    DictLifeCycle(CloudNodesLifeCycle()).update("x", {"nodes": ["a"]}, on_server("1"))

    assert cluster.writes == []
    assert "`kubectl delete node a && " in warnings[0]


def test_the_error_names_a_controller_pod_that_cannot_be_pulled(cluster: Cluster) -> None:
    cluster.add_node("a", "", UNINITIALISED_TAINT)
    cluster.controller_runs = False
    container = {
        "ready": False,
        "restartCount": 0,
        "state": {"waiting": {"reason": "ErrImagePull"}},
    }
    status = {"containerStatuses": [container]}
    labels = {"app.kubernetes.io/name": "hcloud-cloud-controller-manager"}
    metadata = {"name": "controller", "labels": labels}
    cluster.add(f"{SYSTEM}/pods", {"metadata": metadata, "status": status})

    with pytest.raises(OxideError, match=r"pod controller: ErrImagePull.*registry mirror"):
        ensure("a")


def test_a_node_that_already_has_its_new_servers_id_keeps_its_pods(cluster: Cluster) -> None:
    cluster.add_node("a", "hcloud://1")

    DictLifeCycle(CloudNodesLifeCycle()).update("x", on_server("7"), on_server("1"))

    assert cluster.writes == []


def test_the_nodes_are_checked_once_after_a_restore():
    life_cycle = DictLifeCycle(CloudNodesLifeCycle())
    restored = {**on_server("1"), "restores": 1}

    assert life_cycle.diff("x", on_server("1"), restored).changes
    assert not life_cycle.diff("x", restored, restored).changes
