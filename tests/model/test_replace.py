"""`oxide replace` while Hetzner is sold out."""

import re
from dataclasses import replace
from typing import Any

import pytest

from oxide_components.common.process import progress
from tests.support.soak import SOAK

from . import cloud
from .desired_settings import ClusterSpec
from .fake_kubernetes import FakeKubernetesApi
from .flaws import talos_version
from .life import Life
from .program import declared_goals
from .replace_command import Result, oxide_replace
from .state import State
from .stock import SIZES, Stock

WORKER = "demo-worker-1"
CONTROL_PLANE = "demo-cp-1"


def _started(spec: ClusterSpec | None = None) -> Life:
    life = Life(1)
    assert life.up(spec or ClusterSpec()).ok
    life.world.sleep(100)
    life.world.touched.clear()
    life.world.stock.capacity = dict.fromkeys(SIZES, 0)
    return life


def _replace(life: Life, *arguments: str, typed: str = "") -> Result:
    return oxide_replace(life.engine, declared_goals(life.spec.settings()), *arguments, typed=typed)


def _advice(result: Result, index: int = -1) -> list[str]:
    """The arguments of a command that the error advises."""
    assert result.code == 1, result.text
    return re.findall(r"`oxide replace ([^`]+)`", result.text)[index].split()


def _assert_only_replaced(life: Life, name: str) -> None:
    assert life.world.violations == []
    assert {node for node, _ in life.world.touched} == {name}
    life.check_consistency()
    life.check_idempotent()


@pytest.mark.parametrize(
    ("name", "steps"),
    [(WORKER, ["drained"]), (CONTROL_PLANE, ["remove from etcd"])],
)
def test_a_node_is_rebuilt_on_its_server(name: str, steps: list[str]) -> None:
    life = _started()
    server = life.world.server_named(name)

    result = _replace(life, name, typed="yes\n")

    assert result.code == 0, result.text
    actions = [action for _, action in life.world.touched if action != "config applied"]
    assert actions == ["cordoned", *steps, "powered off", "rebuilt", "powered on", "uncordoned"]
    assert life.world.server_named(name) is server
    _assert_only_replaced(life, name)
    assert life.engine.refresh().ok
    life.check_idempotent()


@pytest.mark.parametrize("name", [WORKER, CONTROL_PLANE])
@pytest.mark.parametrize("interruption", ["kill", "Ctrl-C"])
def test_a_replacement_resumes_after_an_interruption_at_any_call(
    name: str, interruption: str
) -> None:
    life = _started()
    world = life.world
    begin = life.world.calls
    assert _replace(life, name, "--yes").code == 0
    for call in range(0, world.calls - begin, 1 if SOAK else 47):
        if interruption == "kill":
            world.calls_until_kill = call
        else:
            world.at_call(call, progress.interrupt)
        first = _replace(life, name, "--yes")
        world.calls_until_kill = None
        world.at_call(None, None)
        progress._interrupted.clear()
        assert world.has_quorum()
        if first.code != 0:
            retry = _replace(life, name, "--yes")
            assert retry.code == 0, (call, first.text, retry.text)
        life.check_consistency()
    _assert_only_replaced(life, name)


@pytest.mark.parametrize("name", [WORKER, CONTROL_PLANE])
def test_a_dead_node_is_rebuilt_although_another_worker_is_dead_too(name: str) -> None:
    life = _started()
    world = life.world
    other = life.world.server_named("demo-worker-2")
    world.server_named(name).dead = other.dead = True
    world.sleep(100)

    result = _replace(life, name, "--yes")

    assert result.code == 0, result.text
    world.boot(other)
    world.sleep(100)
    _assert_only_replaced(life, name)


def test_a_rebuilt_node_gets_the_current_talos_and_kubernetes_versions() -> None:
    life = _started()
    assert life.up(replace(life.spec, talos=1, kubernetes=1)).ok
    life.world.touched.clear()

    assert _replace(life, WORKER, "--yes").code == 0

    node = life.world.nodes[WORKER]
    assert (node.talos, node.kubelet) == (talos_version(1), "v1.35.3")
    _assert_only_replaced(life, WORKER)


def test_replace_touches_no_node_without_consent_or_spare_capacity() -> None:
    life = _started()
    world = life.world
    assert _replace(life, WORKER, typed="no\n").code == 1
    assert "is not a node of this stack" in _replace(life, "demo-worker-9", "--yes").text

    world.server_named("demo-cp-2").dead = world.server_named("demo-worker-2").dead = True
    world.sleep(100)
    assert "etcd's quorum without demo-cp-1" in _replace(life, CONTROL_PLANE, "--yes").text
    with_new_server = _replace(life, CONTROL_PLANE, "--yes", "--new-server", "--ignore-stock")
    assert "etcd's quorum without demo-cp-1" in with_new_server.text
    assert "demo-worker-2 of pool worker not in service" in _replace(life, WORKER, "--yes").text
    assert world.touched == []


def test_a_local_volume_is_erased_only_with_consent(monkeypatch: pytest.MonkeyPatch) -> None:
    life = _started()
    on_worker = {"key": "kubernetes.io/hostname", "operator": "In", "values": [WORKER]}
    spec = {
        "local": {"path": "/var/mnt/db"},
        "claimRef": {"namespace": "db", "name": "data"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_worker]}]}},
    }
    items = FakeKubernetesApi.items

    def with_volume(api: FakeKubernetesApi, path: str) -> list[dict[str, Any]]:
        volume = {"spec": spec, "status": {"phase": "Bound"}}
        return [volume] if path.endswith("/persistentvolumes") else items(api, path)

    monkeypatch.setattr(FakeKubernetesApi, "items", with_volume)

    assert "PVC db/data is on the local disk" in _replace(life, WORKER).text
    refused = _replace(life, WORKER, "--yes")
    assert life.world.touched == []
    assert _replace(life, *_advice(refused)).code == 0
    assert (WORKER, "rebuilt") in life.world.touched


@pytest.mark.parametrize("name", [WORKER, CONTROL_PLANE])
def test_a_new_server_is_rejected_only_while_hetzner_refuses_its_type(name: str) -> None:
    life = _started()
    world = life.world
    old = life.world.server_named(name)
    world.stock.flags = {"cx33": True}
    refused = _replace(life, name, "--new-server", "--yes")
    assert "Hetzner refused an order of cx33 in nbg1" in refused.text
    assert world.touched == []
    assert _replace(life, *_advice(refused, 0)).code == 0
    assert world.server_named(name) is old

    # The flag is wrong.
    world.stock.capacity = {}
    world.stock.flags = {"cx33": False}
    result = _replace(life, name, "--new-server", "--yes")

    assert result.code == 0, result.text
    assert world.server_named(name).id != old.id
    _assert_only_replaced(life, name)


def test_a_project_at_its_limit_replaces_a_server_whose_type_is_listed_as_available() -> None:
    life = _started()
    old = life.world.server_named(WORKER)
    life.world.stock = Stock(servers=len(life.world.servers))

    assert _replace(life, WORKER, "--new-server", "--yes").code == 0
    assert life.world.server_named(WORKER).id != old.id
    _assert_only_replaced(life, WORKER)


def test_the_advised_replace_works_if_the_quota_allows_no_trial_server() -> None:
    life = _started()
    world = life.world
    old = life.world.server_named(WORKER)
    world.stock = Stock(servers=len(world.servers), flags={old.type: False})
    refused = _replace(life, WORKER, "--new-server", "--yes")
    assert "the project's limits" in refused.text
    assert world.touched == []

    assert _replace(life, *_advice(refused)).code == 0
    assert world.server_named(WORKER).id != old.id
    _assert_only_replaced(life, WORKER)


def test_a_replace_killed_after_the_deletion_orders_the_server_on_retry() -> None:
    life = _started()
    world = life.world
    stop = life.world.stop
    world.stock.capacity = {}

    def stop_and_kill(server: Any, action: str, *, permanently: bool) -> None:
        stop(server, action, permanently=permanently)
        world.calls_until_kill = 0 if action == "server deleted" else None

    world.stop = stop_and_kill
    assert _replace(life, CONTROL_PLANE, "--new-server", "--yes").code is None
    assert world.server_named(CONTROL_PLANE) is None

    assert _replace(life, CONTROL_PLANE, "--new-server", "--yes").code == 0
    _assert_only_replaced(life, CONTROL_PLANE)


@pytest.mark.parametrize("step", ["remove from etcd", "powered off", "rebuilt"])
def test_refresh_and_up_restore_a_node_after_a_killed_replace(step: str) -> None:
    life = _started()
    world = life.world
    touch = life.world.touch

    def touch_and_kill(name: str, action: str) -> None:
        touch(name, action)
        world.calls_until_kill = 0 if action == step else None

    world.touch = touch_and_kill
    assert _replace(life, CONTROL_PLANE, "--yes").code is None
    world.touch = touch

    assert life.engine.refresh().ok
    run = life.engine.up(declared_goals(life.spec.settings()))

    assert run.ok, run.failures
    _assert_only_replaced(life, CONTROL_PLANE)


@pytest.mark.parametrize("name", [WORKER, CONTROL_PLANE])
def test_replace_restores_the_talos_version_of_a_node_two_minors_away(name):
    life = _started()
    server = life.world.server_named(name)
    desired = server.talos
    server.installed = "v1.12.0"
    life.world.boot(server)
    life.world.sleep(100)
    assert life.world.nodes[name].talos == "v1.12.0"

    result = _replace(life, name, "--yes")

    assert result.code == 0, result.text
    assert life.world.nodes[name].talos == desired


def test_the_advice_names_the_argument_of_a_composed_program(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = _started()
    state = life.engine.state.exported()
    resources = state["deployment"]["resources"]
    kind = "pulumi:providers:oxide"
    urn = f"urn:pulumi:demo::oxide::{kind}::own"
    for resource in resources:
        if resource["type"] == "oxide:index:Roster":
            resource["provider"] = f"{urn}::1"
    resources.append({"urn": urn, "id": "1", "type": kind, "inputs": {"settings_form": "composed"}})
    monkeypatch.setattr(State, "exported", lambda _: state)

    result = _replace(life, WORKER, "--new-server", "--yes")

    assert "add it to ControlPlane.fallback_server_types and" in result.text


@pytest.mark.parametrize("flags", [(), ("--new-server",)])
def test_the_prompt_warns_of_lost_backups_only_if_the_server_is_deleted(
    flags: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cloud._BoundServer, "backup_window", "22-02", raising=False)

    result = _replace(_started(), WORKER, *flags, typed="no\n")

    assert "Type yes" in result.text
    assert ("deletes its Hetzner backups" in result.text) == bool(flags)
