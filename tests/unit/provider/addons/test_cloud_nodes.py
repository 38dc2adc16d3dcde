"""New and existing nodes are registered with the cloud controller."""

from contextlib import nullcontext
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import pytest

from oxide_components.clients.kubernetes.objects import KubeNode
from oxide_components.errors import OxideError
from oxide_components.provider.addons import cloud_nodes
from oxide_components.provider.addons.cloud_nodes import UNINITIALISED, CloudNodesLifeCycle
from tests.support.dict_life_cycle import DictLifeCycle

UNINITIALISED_TAINT = {"key": UNINITIALISED, "value": "true", "effect": "NoSchedule"}
DEDICATED = {"key": "dedicated", "value": "db", "effect": "NoSchedule"}


class Cluster:
    """Nodes, and a controller that initializes one on each poll."""

    def __init__(self) -> None:
        self.nodes: dict[str, dict[str, Any]] = {}
        self.patched: list[str] = []
        self.deleted: list[str] = []
        self.controller_runs = True
        self.controller_pods: list[dict[str, Any]] = []

    def now(self) -> datetime:
        return datetime.now(UTC)

    def add(self, name: str, provider_id: str = "", *taints: dict[str, str]) -> None:
        self.nodes[name] = {
            "metadata": {"name": name, "resourceVersion": "5"},
            "spec": {"providerID": provider_id, "taints": list(taints)},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        }

    def node(self, name: str) -> KubeNode | None:
        node = self.nodes.get(name)
        if node and UNINITIALISED_TAINT in node["spec"]["taints"] and self.controller_runs:
            node["spec"]["taints"].remove(UNINITIALISED_TAINT)
            node["spec"]["providerID"] = "hcloud://1"
        return KubeNode(node) if node else None

    def delete_node(self, name: str) -> None:
        self.nodes.pop(name, None)

    def items(self, path: str) -> list[dict[str, Any]]:
        if "labelSelector" in path:
            return self.controller_pods
        return [{"metadata": {"namespace": "shop", "name": path.rpartition("%3D")[2]}}]

    def call(self, method: str, path: str) -> None:
        assert method == "DELETE"
        self.deleted.append(path)

    def machine(self, _talosctl: object, name: str, *_: object) -> SimpleNamespace:
        """A node whose kubelet registers at a restart."""
        return SimpleNamespace(
            run_once=lambda *_: name in self.nodes or self.add(name, "", UNINITIALISED_TAINT)
        )

    def patch_node(self, name: str, patch: dict[str, Any]) -> bool:
        assert patch["metadata"]["resourceVersion"] == "5"
        self.patched.append(name)
        self.nodes[name]["spec"]["taints"] = patch["spec"]["taints"]
        return True


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    cluster = Cluster()
    monkeypatch.setattr(cloud_nodes, "KubernetesApi", lambda _: cluster)
    monkeypatch.setattr(cloud_nodes, "Talosctl", nullcontext)
    monkeypatch.setattr(cloud_nodes, "TalosNode", cluster.machine)
    monkeypatch.setattr(cloud_nodes, "TIMEOUT", 0.0)
    return cluster


def ensure(*names: str) -> None:
    DictLifeCycle(CloudNodesLifeCycle()).create(
        {"cluster_name": "demo", "nodes": list(names), "kubeconfig": "k", "urn": None}
    )


def test_a_node_without_a_provider_id_is_initialized_and_keeps_its_taints(
    cluster: Cluster,
) -> None:
    cluster.add("old", "", DEDICATED)
    cluster.add("known", "hcloud://2")

    ensure("old", "known", "missing")

    assert cluster.patched == ["old"]
    assert cluster.nodes["old"]["spec"] == {"providerID": "hcloud://1", "taints": [DEDICATED]}


def test_the_error_for_an_uninitialized_node_points_to_the_controllers_log(
    cluster: Cluster,
) -> None:
    cluster.add("new", "", UNINITIALISED_TAINT)
    cluster.controller_runs = False

    with pytest.raises(OxideError, match=r"has the taint.*`talosctl -n NODE logs -k ID`"):
        ensure("new")

    assert cluster.patched == []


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
        cluster.add("a", "hcloud://7")
    provider = DictLifeCycle(CloudNodesLifeCycle())

    assert provider.diff("x", on_server("7"), on_server("1")).changes
    provider.update("x", on_server("7"), on_server("1"))

    assert cluster.nodes["a"]["spec"] == {"providerID": "hcloud://1", "taints": []}
    assert cluster.deleted == ["/api/v1/namespaces/shop/pods/a"]


def test_a_node_of_an_earlier_release_keeps_its_pods_and_gets_a_warning(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(cloud_nodes, "log_warning", lambda _, text: warnings.append(text))
    cluster.add("a", "hcloud://7")

    DictLifeCycle(CloudNodesLifeCycle()).update("x", {"nodes": ["a"]}, on_server("1"))

    assert cluster.deleted == []
    assert "`kubectl delete node a && " in warnings[0]


def test_the_error_names_a_controller_pod_that_cannot_be_pulled(cluster: Cluster) -> None:
    cluster.add("a", "", UNINITIALISED_TAINT)
    cluster.controller_runs = False
    container = {
        "ready": False,
        "restartCount": 0,
        "state": {"waiting": {"reason": "ErrImagePull"}},
    }
    status = {"containerStatuses": [container]}
    cluster.controller_pods = [{"metadata": {"name": "controller"}, "status": status}]

    with pytest.raises(OxideError, match=r"pod controller: ErrImagePull.*registry mirror"):
        ensure("a")


def test_a_node_that_already_has_its_new_servers_id_keeps_its_pods(cluster: Cluster) -> None:
    cluster.add("a", "hcloud://1")

    DictLifeCycle(CloudNodesLifeCycle()).update("x", on_server("7"), on_server("1"))

    assert cluster.deleted == []
