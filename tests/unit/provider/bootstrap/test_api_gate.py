"""The API gate: passed once, and once more after a restore."""

from typing import Any

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.provider.bootstrap import api_gate, api_gate_props, fail_over
from oxide_components.provider.bootstrap.api_gate import ApiGateLifeCycle
from tests.support.clock import Clock
from tests.support.dict_life_cycle import DictLifeCycle, this_run

INVENTORY = "talos-bootstrap-manifests-inventory"
FIRST = "https://192.0.2.1:6443"
SECOND = "https://192.0.2.2:6443"


class _Api(KubernetesApi):
    asked: list[str]
    nodes: list[str]
    deleted: list[str]
    down: set[str] | None = None

    def __init__(self, _kubeconfig: str, _timeout: float = 10) -> None:
        self.servers = [FIRST, SECOND]

    def not_ready_reason(self, server: str) -> str | None:
        self.asked.append(server)
        if self.down is not None:
            return "timed out" if server in self.down else None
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
    """The servers that were queried. The first response is "not ready"."""
    _Api.asked = []
    for module in (api_gate, api_gate_props, fail_over):
        monkeypatch.setattr(module, "KubernetesApi", _Api)
    clock = Clock()
    monkeypatch.setattr("time.sleep", clock.sleep)
    monkeypatch.setattr("time.monotonic", lambda: clock.now)
    this_run().has_program = True
    return _Api.asked


def _props(**more: Any) -> dict[str, Any]:
    return {"kubeconfig": "planted", "restore_from": None, "urn": "", **more}


def test_the_gate_opens_when_the_first_server_is_ready(asked: list[str]) -> None:
    DictLifeCycle(ApiGateLifeCycle()).create(_props())

    assert asked == ["https://192.0.2.1:6443"] * 2


def test_after_a_restore_the_api_is_waited_for_again(asked: list[str]) -> None:
    provider = DictLifeCycle(ApiGateLifeCycle())
    restoring = _props(restore_from="./etcd.db")

    assert provider.diff("id", _props(), restoring).changes is True
    provider.update("id", _props(), restoring)
    assert len(asked) == 2


def test_a_new_kubeconfig_is_no_reason_to_wait() -> None:
    news = _props(kubeconfig="renewed")

    assert DictLifeCycle(ApiGateLifeCycle()).diff("id", _props(), news).changes is False


def test_a_snapshots_nodes_go_unless_the_new_cluster_has_nodes_of_that_name(
    asked: list[str],
) -> None:
    _Api.deleted = []
    _Api.nodes = ["demo-cp-1", "demo-old-cp-1", "demo-worker-1", "demo-worker-2", "other-cp-1"]
    meant = ["demo-cp-1", "demo-worker-1"]

    DictLifeCycle(ApiGateLifeCycle()).create(
        _props(cluster_name="demo", restore_from="./etcd.db", nodes=meant)
    )

    assert _Api.nodes == meant
    assert _Api.deleted == ["csi-2", INVENTORY, "kube-proxy", "kube-flannel"]


def test_a_cloud_controller_of_another_tool_goes_where_oxide_brings_its_own(
    asked: list[str],
) -> None:
    _Api.deleted = []
    _Api.nodes = []
    props = _props(cluster_name="demo", restore_from="./etcd.db", addons=["cloudController"])
    DictLifeCycle(ApiGateLifeCycle()).create(props)

    assert "hcloud-cloud-controller-manager" in _Api.deleted


class _Runs:
    """The gate of a cluster with several control planes, through several runs."""

    def __init__(self) -> None:
        self.down: set[str] = set()
        self.gate = DictLifeCycle(ApiGateLifeCycle())
        self.inputs = _props(can_fail_over=True)
        self.outputs = {**self.inputs, "serving": FIRST}

    def up(self) -> str:
        """Return the address that the provider gets."""
        if self.gate.diff("id", self.outputs, self.inputs).changes:
            self.outputs = self.gate.update("id", self.outputs, self.inputs).outs
        return str(self.outputs["serving"])

    def refresh(self) -> None:
        self.outputs = self.gate.read("id", self.outputs).outs


@pytest.fixture
def runs(asked: list[str], monkeypatch: pytest.MonkeyPatch) -> _Runs:
    runs = _Runs()
    monkeypatch.setattr(_Api, "down", runs.down)
    return runs


def test_the_provider_keeps_its_control_plane_until_that_is_down(
    runs: _Runs, asked: list[str]
) -> None:
    assert (runs.up(), asked) == (FIRST, [FIRST])
    runs.down.add(FIRST)
    assert runs.gate.previewed(runs.outputs, runs.inputs)["serving"] == SECOND
    assert runs.up() == SECOND
    runs.down.clear()
    assert runs.up() == SECOND


def test_without_any_control_plane_the_run_continues_and_no_address_is_confirmed(
    runs: _Runs,
) -> None:
    runs.down.update({FIRST, SECOND})
    assert runs.up() == ""
    assert not runs.gate.diff("id", runs.outputs, runs.inputs).changes
    runs.down.remove(SECOND)
    assert runs.up() == SECOND


@pytest.mark.parametrize(("stays_down", "serving"), [(set(), SECOND), ({SECOND}, "")])
def test_a_provider_that_found_the_api_down_in_a_refresh_gets_new_inputs(
    runs: _Runs, stays_down: set[str], serving: str
) -> None:
    """In `up --refresh` it would otherwise skip all changes, although the API is back."""
    runs.down.update({FIRST, *stays_down})
    runs.refresh()
    runs.down.remove(FIRST)

    assert runs.up() == serving


def test_a_new_add_on_does_not_wait_for_the_first_control_plane(runs: _Runs) -> None:
    runs.down.add(FIRST)
    runs.inputs["addons"] = ["csi"]

    assert runs.up() == SECOND


def test_a_single_control_plane_is_not_asked_in_a_run_without_changes(asked: list[str]) -> None:
    assert not DictLifeCycle(ApiGateLifeCycle()).diff("id", _props(), _props()).changes
    assert asked == []


def test_a_refresh_that_is_going_to_fail_names_the_command_that_works(
    runs: _Runs, monkeypatch: pytest.MonkeyPatch
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(api_gate, "log_warning", lambda _urn, text: warnings.append(text))
    runs.down.add(FIRST)
    runs.refresh()
    assert warnings == []

    # The case of a single control plane, or of an older release's state.
    runs.gate.read("id", _props())
    assert "`oxide recover`" in warnings[0]
