"""The API gate: passed once, and once more after a restore."""

from typing import Any

import pytest

from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.nodes import api_gate
from oxide_components.nodes.api_gate import ApiGateLifeCycle
from tests.by_text import ByText

INVENTORY = "talos-bootstrap-manifests-inventory"


class _Api(KubernetesApi):
    asked: list[str]
    nodes: list[str]
    deleted: list[str]

    def __init__(self, _kubeconfig: str) -> None:
        self.servers = ["https://192.0.2.1:6443", "https://192.0.2.2:6443"]

    def not_ready_reason(self, server: str) -> str | None:
        self.asked.append(server)
        return "etcd" if len(self.asked) == 1 else None

    def items(self, path: str) -> list[dict[str, Any]]:
        if path.endswith("/volumeattachments"):
            of = {"csi-1": "demo-cp-1", "csi-2": "demo-old-cp-1"}
            return [{"metadata": {"name": k}, "spec": {"nodeName": v}} for k, v in of.items()]
        return [{"metadata": {"name": name}} for name in self.nodes]

    def delete_node(self, name: str) -> None:
        self.nodes.remove(name)

    def call(self, method: str, path: str, *_: object) -> None:
        assert method == "DELETE"
        self.deleted.append(path.rpartition("/")[2])


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Servers that were asked; the first answer is that it is not ready."""
    _Api.asked = []
    monkeypatch.setattr(api_gate, "KubernetesApi", _Api)
    monkeypatch.setattr("time.sleep", lambda _seconds: None)
    return _Api.asked


def _props(**more: Any) -> dict[str, Any]:
    return {"kubeconfig": "planted", "restore_from": None, "urn": "", **more}


def test_the_gate_opens_when_the_first_server_is_ready(asked: list[str]) -> None:
    ByText(ApiGateLifeCycle()).create(_props())

    assert asked == ["https://192.0.2.1:6443"] * 2


def test_after_a_restore_the_api_is_waited_for_again(asked: list[str]) -> None:
    provider = ByText(ApiGateLifeCycle())
    restoring = _props(restore_from="./etcd.db")

    assert provider.diff("id", _props(), restoring).changes is True
    provider.update("id", _props(), restoring)
    assert len(asked) == 2


def test_a_new_kubeconfig_is_no_reason_to_wait() -> None:
    news = _props(kubeconfig="renewed")

    assert ByText(ApiGateLifeCycle()).diff("id", _props(), news).changes is False


def test_a_snapshots_nodes_go_unless_the_new_cluster_has_nodes_of_that_name(
    asked: list[str],
) -> None:
    _Api.deleted = []
    _Api.nodes = ["demo-cp-1", "demo-old-cp-1", "demo-worker-1", "demo-worker-2", "other-cp-1"]
    meant = ["demo-cp-1", "demo-worker-1"]

    ByText(ApiGateLifeCycle()).create(
        _props(cluster_name="demo", restore_from="./etcd.db", nodes=meant)
    )

    assert _Api.nodes == meant
    assert _Api.deleted == ["csi-2", INVENTORY, "kube-proxy", "kube-flannel"]


def test_a_cloud_controller_of_another_tool_goes_where_oxide_brings_its_own(
    asked: list[str],
) -> None:
    _Api.deleted, _Api.nodes = [], []
    props = _props(cluster_name="demo", restore_from="./etcd.db", addons=["cloudController"])
    ByText(ApiGateLifeCycle()).create(props)

    assert "hcloud-cloud-controller-manager" in _Api.deleted
