"""`oxide replace --new-address`."""

import copy
import json
import re
from dataclasses import replace
from typing import Any

import pytest
from hcloud import APIException

from oxide_components.common.process import progress
from tests.support.soak import SOAK

from .advice import advice_in
from .desired_settings import ClusterSpec, Pool
from .disruption_invariants import ERASES
from .life import Life
from .primary_ips import PrimaryIp, PrimaryIps
from .program import PRIMARY_IP, declared_goals
from .replace_command import Result, oxide_replace

WORKER = "demo-worker-1"
CONTROL_PLANE = "demo-cp-1"
THREE = ClusterSpec(control_planes=3, pools={"worker": Pool(count=2)})
SINGLE = replace(THREE, control_planes=1)
NODES = {
    "worker": (SINGLE, WORKER),
    "control plane": (THREE, CONTROL_PLANE),
    "only control plane": (SINGLE, CONTROL_PLANE),
}


def _started(spec: ClusterSpec, *blocked: str) -> Life:
    life = Life(1)
    assert life.up(spec).ok
    life.world.blocked |= {_address(life, name) for name in blocked}
    life.world.sleep(100)
    life.world.touched.clear()
    return life


def _address(life: Life, name: str) -> str:
    return life.world.server_named(name).public


def _addresses(life: Life) -> set[str]:
    return {primary_ip.ip for primary_ip in PrimaryIps(life.world).get_all()}


def _change_address(life: Life, *names: str, typed: str = "yes\n") -> Result:
    goals = declared_goals(life.spec.settings())
    return oxide_replace(life.engine, goals, *names, "--new-address", typed=typed)


def _assert_converges(life: Life, *, refresh: bool = True) -> None:
    """The advised update finishes, and the state has every billed IP and no old address."""
    world = life.world
    assert not refresh or life.engine.refresh().ok
    run = life.engine.up(declared_goals(life.spec.settings()))
    assert run.ok, run.failures
    assert world.violations == world.undrained_stops == []
    assert not [node_action for node_action in world.touched if node_action[1] in ERASES]
    life.check_consistency()
    life.check_idempotent()
    state = json.dumps(life.engine.state.exported(), default=str)
    assert not [
        address for address in world.released if address.startswith("198.") and address in state
    ]


@pytest.mark.parametrize("refresh", [True, False])
@pytest.mark.parametrize("node", NODES)
def test_a_healthy_node_is_drained_and_restarted_once(node: str, *, refresh: bool) -> None:
    spec, name = NODES[node]
    life = _started(spec)
    old = _address(life, name)

    result = _change_address(life, name)

    assert result.code == 0, result.text
    assert f"Its primary IP {old} is deleted" in result.text
    assert f"{name} is running with the IP address {_address(life, name)}." in result.text
    assert life.world.released == [old] != [_address(life, name)]
    _assert_converges(life, refresh=refresh)
    steps = ["cordoned", *["drained"] * (name == WORKER), "shut down", "powered on", "uncordoned"]
    assert life.world.touched == [(name, action) for action in steps]


@pytest.mark.parametrize("interruption", ["kill", "Ctrl-C"])
@pytest.mark.parametrize("node", NODES)
def test_an_address_change_resumes_after_an_interruption_at_any_step(
    node: str, interruption: str
) -> None:
    spec, name = NODES[node]
    start = _started(spec)
    for call in _calls_to_try(start, name):
        life = copy.deepcopy(start)
        world = life.world
        old = _address(life, name)
        if interruption == "kill":
            world.calls_until_kill = call
        else:
            world.at_call(call, progress.interrupt)
        first = _change_address(life, name)
        world.calls_until_kill = None
        world.at_call(None, None)
        progress._interrupted.clear()
        if interruption == "Ctrl-C" and _address(life, name) == old:
            assert _addresses(life) == _addresses(start), call
        if first.code != 0:
            retry = _change_address(life, name)
            assert retry.code == 0, (call, first.text, retry.text)
        assert _address(life, name) not in ("", old), call
        _assert_converges(life)


def _calls_to_try(start: Life, name: str) -> list[int]:
    """The calls around each change at Hetzner, and some of the others."""
    life = copy.deepcopy(start)
    changes = []
    states = []
    world = life.world
    call = life.world.call

    def recording_call() -> None:
        server = world.server_named(name)
        states.append(repr((world.objects, server.on, server.public)))
        if states[-2:-1] != states[-1:]:
            changes.append(len(states) - 1)
        call()

    world.call = recording_call
    assert _change_address(life, name).code == 0
    assert len(changes) >= 8
    # After the last call but one, the change is complete.
    return sorted({*changes, *range(0, len(states), 1 if SOAK else 61)} - {len(states) - 1})


def test_an_update_leaves_a_server_without_an_address_off_and_names_the_command() -> None:
    life = _started(SINGLE)
    world = life.world
    server = life.world.server_named(WORKER)
    call = world.call

    def killed_without_address() -> None:
        world.calls_until_kill = None if server.public else 0
        call()

    world.call = killed_without_address
    assert _change_address(life, WORKER).code is None
    del world.call

    run = life.engine.up(declared_goals(life.spec.settings()))

    assert not server.on
    assert f"run `oxide replace {WORKER} --new-address` again" in str(run.failures)
    assert _change_address(life, WORKER).code == 0
    _assert_converges(life)


def test_an_update_names_a_blocked_worker_and_its_advice_works() -> None:
    life = _started(SINGLE)
    world = life.world
    more = replace(SINGLE, pools={"worker": Pool(count=3)})
    world.blocked |= {f"192.0.{id_}.1" for id_ in range(world._ids + 1, world._ids + 9)}
    begin = world.now

    run = life.up(more)

    assert world.now - begin < 400
    advice = advice_in(run.failures.values())[0]
    assert "registry.k8s.io blocks its IP address 192.0." in advice.message
    assert advice.command == "oxide replace demo-worker-3 --new-address"
    advice.follow(life)
    _assert_converges(life)


def test_one_blocked_node_does_not_get_the_address_of_the_other() -> None:
    names = WORKER, "demo-worker-2"
    life = _started(SINGLE, *names)

    result = _change_address(life, *names)

    assert result.code == 0, result.text
    assert {*life.world.released} == life.world.blocked
    _assert_converges(life)


def test_blocked_ip_addresses_are_released_only_after_a_new_one_works() -> None:
    life = _started(THREE, CONTROL_PLANE)
    life.world.released.append("198.51.7.1")
    life.world.blocked.add("198.51.7.1")

    first = _change_address(life, CONTROL_PLANE)

    assert "also blocks the new IP address 198.51.7.1" in first.text
    assert re.search(rf"run `\S*oxide replace {CONTROL_PLANE} --new-address`", first.text)
    assert life.world.released == []
    assert _change_address(life, CONTROL_PLANE).code == 0
    assert {*life.world.released} == life.world.blocked
    _assert_converges(life)


@pytest.mark.parametrize(
    ("name", "ip_fields"),
    [
        (CONTROL_PLANE, {"protected": True}),
        (CONTROL_PLANE, {"labels": {}}),
        (WORKER, {"protected": True}),
        (WORKER, {"autoDelete": False}),
        (WORKER, {"labels": {"cluster": "demo"}}),
    ],
)
def test_a_user_managed_primary_ip_is_kept(name: str, ip_fields: dict[str, Any]) -> None:
    life = _started(SINGLE)
    old = PrimaryIps(life.world).of(life.world.server_named(name))
    old.update()
    life.world.objects[PRIMARY_IP, str(old.id)] |= ip_fields

    result = _change_address(life, name)

    assert result.code == 0, result.text
    assert f"Its primary IP {old.ip} is kept, and is still billed" in result.text
    kept = PrimaryIps(life.world).get_by_id(old.id)
    assert (kept.assignee_id, kept.labels) == (None, ip_fields.get("labels", {}))
    del life.world.objects[PRIMARY_IP, str(old.id)]
    _assert_converges(life)


@pytest.mark.parametrize(
    ("obstacle", "reason"),
    [
        ("quota", "has reached its limit of primary IPs"),
        ("quorum", "timed out waiting for the other control planes"),
        ("firewall", "Check that your IP address is in adminCidrs"),
        ("no", "Nothing was changed"),
    ],
)
def test_a_rejected_address_change_touches_no_node_or_ip(obstacle: str, reason: str) -> None:
    life = _started(THREE)
    world = life.world
    before = _addresses(life)
    if obstacle == "quota":
        world.stock.primary_ips = len(before)
    elif obstacle == "quorum":
        world.server_named("demo-cp-2").dead = True
        world.sleep(100)
    elif obstacle == "firewall":
        world.locked_out = ("Talos", "Kubernetes")

    result = _change_address(life, CONTROL_PLANE, typed="no\n" if obstacle == "no" else "yes\n")

    assert result.code == 1
    assert reason in result.text
    assert (world.touched, _addresses(life)) == ([], before)


@pytest.mark.parametrize("node", NODES)
@pytest.mark.parametrize(
    ("request_", "code", "reason"),
    [
        ("unassign", "server_is_load_balancer_target", "hcloud load-balancer remove-target"),
        ("assign", "primary_ip_datacenter_mismatch", "cannot be changed: Hetzner"),
    ],
)
def test_a_rejected_ip_swap_returns_the_node_to_service(
    monkeypatch: pytest.MonkeyPatch, node: str, request_: str, code: str, reason: str
) -> None:
    spec, name = NODES[node]
    life = _started(spec)
    old = _address(life, name)
    before = _addresses(life)
    send = getattr(PrimaryIp, request_)

    def refuse(address: PrimaryIp, *arguments: Any) -> Any:
        if request_ == "assign" and address.ip == old:
            return send(address, *arguments)
        raise APIException(code, "refused", None)

    with monkeypatch.context() as patch:
        patch.setattr(PrimaryIp, request_, refuse)
        result = _change_address(life, name)

    assert result.code == 1
    assert reason in result.text
    assert life.world.touched[-2:] == [(name, "powered on"), (name, "uncordoned")]
    assert _address(life, name) == old
    assert _addresses(life) - {old} == before - {old}
    assert not [
        primary_ip for primary_ip in PrimaryIps(life.world).get_all() if "-old-" in primary_ip.name
    ]
    assert _change_address(life, name).code == 0
    _assert_converges(life)


def test_an_address_change_survives_a_lost_response_to_the_ip_assignment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = _started(SINGLE)
    assign = PrimaryIp.assign

    def assign_twice(address: PrimaryIp, *arguments: Any) -> None:
        assign(address, *arguments)
        raise APIException("primary_ip_already_assigned", "refused", None)

    monkeypatch.setattr(PrimaryIp, "assign", assign_twice)

    assert _change_address(life, WORKER).code == 0
    _assert_converges(life)


def test_an_address_change_survives_a_lost_response_to_the_ip_order(monkeypatch):
    life = _started(SINGLE)
    create = PrimaryIps.create

    def create_twice(addresses, **fields):
        create(addresses, **fields)
        raise APIException("uniqueness_error", "refused", None)

    monkeypatch.setattr(PrimaryIps, "create", create_twice)

    assert _change_address(life, WORKER).code == 0
    _assert_converges(life)
