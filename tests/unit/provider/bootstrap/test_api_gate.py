"""The API gate: passed once, and once more after a restore."""

import time
from typing import Any

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.bootstrap import api_gate_props, fail_over
from oxide_components.provider.bootstrap import api_gate
from oxide_components.provider.bootstrap.api_gate import ApiGateLifeCycle
from tests.support.fakes.clock import Clock
from tests.support.fakes.kubernetes.stored_objects import (
    APPS,
    ATTACHMENTS,
    NODES,
    SYSTEM,
    StoredObjects,
)
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run

INVENTORY = f"{SYSTEM}/configmaps/talos-bootstrap-manifests-inventory"
FIRST = "https://192.0.2.1:6443"
SECOND = "https://192.0.2.2:6443"


class _Api(KubernetesApi):
    queried_servers: list[str]
    down: set[str] | None = None
    schema_built_at = 0.0

    def __init__(self, _kubeconfig: str, _timeout: float = 10) -> None:
        self.servers = [FIRST, SECOND]

    def not_ready_reason(self, server: str) -> str | None:
        self.queried_servers.append(server)
        if self.down is not None:
            return "timed out" if server in self.down else None
        return "etcd" if len(self.queried_servers) == 1 else None

    def request_to(self, server, method, path, *arguments, **options):
        if path == "/openapi/v2" and time.monotonic() < self.schema_built_at:
            raise TimeoutError("timed out")
        return super().request_to(server, method, path, *arguments, **options)


@pytest.fixture
def queried_servers(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The servers that were queried. The first response is "not ready"."""
    _Api.queried_servers = []
    for module in (api_gate, api_gate_props, fail_over):
        monkeypatch.setattr(module, "KubernetesApi", _Api)
    clock = Clock()
    monkeypatch.setattr("time.sleep", clock.sleep)
    monkeypatch.setattr("time.monotonic", lambda: clock.now)
    this_run().is_update = True
    return _Api.queried_servers


@pytest.fixture(autouse=True)
def store(monkeypatch: pytest.MonkeyPatch) -> StoredObjects:
    return StoredObjects(monkeypatch)


def _props(**more: Any) -> dict[str, Any]:
    return {"kubeconfig": "planted", "restore_from": None, "urn": "", **more}


def test_the_gate_opens_when_the_first_server_is_ready(queried_servers: list[str]) -> None:
    DictLifeCycle(ApiGateLifeCycle()).create(_props())

    assert queried_servers == ["https://192.0.2.1:6443"] * 2


def test_the_gate_waits_until_a_busy_server_has_built_its_schema(queried_servers, monkeypatch):
    monkeypatch.setattr(_Api, "schema_built_at", time.monotonic() + 60)

    DictLifeCycle(ApiGateLifeCycle()).create(_props())

    assert time.monotonic() >= _Api.schema_built_at


def test_after_a_restore_the_api_is_waited_for_again(queried_servers: list[str]) -> None:
    provider = DictLifeCycle(ApiGateLifeCycle())
    restoring = _props(restore_from="./etcd.db")

    assert provider.diff("id", _props(), restoring).changes is True
    provider.update("id", _props(), restoring)
    assert len(queried_servers) == 2


def test_a_new_kubeconfig_is_no_reason_to_wait() -> None:
    news = _props(kubeconfig="renewed")

    assert DictLifeCycle(ApiGateLifeCycle()).diff("id", _props(), news).changes is False


def test_a_restore_deletes_node_objects_that_the_new_cluster_does_not_declare(
    queried_servers: list[str], store: StoredObjects
) -> None:
    for name in ("demo-cp-1", "demo-old-cp-1", "demo-worker-1", "demo-worker-2", "other-cp-1"):
        store.add(NODES, {"metadata": {"name": name}})
    for name, node in (("csi-1", "demo-cp-1"), ("csi-2", "demo-old-cp-1")):
        store.add(ATTACHMENTS, {"metadata": {"name": name}, "spec": {"nodeName": node}})
    declared_nodes = ["demo-cp-1", "demo-worker-1"]

    DictLifeCycle(ApiGateLifeCycle()).create(
        _props(cluster_name="demo", restore_from="./etcd.db", nodes=declared_nodes)
    )

    assert list(store.named(NODES)) == declared_nodes
    assert [path for path in store.paths_of("DELETE") if not path.startswith(NODES)] == [
        f"{ATTACHMENTS}/csi-2",
        INVENTORY,
        f"{APPS}/daemonsets/kube-proxy",
        f"{APPS}/daemonsets/kube-flannel",
    ]


def test_a_restore_deletes_the_old_cloud_controller_if_the_add_on_is_enabled(
    queried_servers: list[str], store: StoredObjects
) -> None:
    props = _props(cluster_name="demo", restore_from="./etcd.db", addons=["cloudController"])
    DictLifeCycle(ApiGateLifeCycle()).create(props)

    assert f"{APPS}/daemonsets/hcloud-cloud-controller-manager" in store.paths_of("DELETE")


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
def runs(queried_servers: list[str], monkeypatch: pytest.MonkeyPatch) -> _Runs:
    runs = _Runs()
    monkeypatch.setattr(_Api, "down", runs.down)
    return runs


def test_the_provider_fails_over_only_when_its_control_plane_is_down(
    runs: _Runs, queried_servers: list[str]
) -> None:
    assert (runs.up(), queried_servers) == (FIRST, [FIRST])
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


def test_a_single_control_plane_is_not_queried_in_a_run_without_changes(
    queried_servers: list[str],
) -> None:
    assert not DictLifeCycle(ApiGateLifeCycle()).diff("id", _props(), _props()).changes
    assert queried_servers == []


def test_a_refresh_that_cannot_fail_over_advises_oxide_recover(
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
