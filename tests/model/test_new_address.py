"""`oxide replace --new-address`."""

import copy
import json
import re
from dataclasses import replace
from typing import Any

import pytest
from hcloud import APIException

from oxide_components.clients.kubernetes import drain
from oxide_components.common.process import progress
from tests.support.soak import SOAK

from .advice import advice_in
from .desired_settings import Pool, Wish
from .disruption_invariants import ERASES
from .life import Life
from .primary_ips import PrimaryIp, PrimaryIps
from .program import PRIMARY_IP, wanted
from .replace_command import Result, oxide_replace

WORKER = "demo-worker-1"
CONTROL_PLANE = "demo-cp-1"
THREE = Wish(control_planes=3, pools={"worker": Pool(count=2)})
ONE = replace(THREE, control_planes=1)
NODES = {
    "worker": (ONE, WORKER),
    "control plane": (THREE, CONTROL_PLANE),
    "only control plane": (ONE, CONTROL_PLANE),
}


@pytest.fixture(autouse=True)
def _pods_have_controllers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(drain, "has_controller", lambda _pod: True)


def _started(wish: Wish, *blocked: str) -> Life:
    life = Life(1)
    assert life.up(wish).ok
    life.world.blocked |= {_address(life, name) for name in blocked}
    life.world.sleep(100)
    life.world.touched.clear()
    return life


def _address(life: Life, name: str) -> str:
    return life.world.server_named(name).public


def _addresses(life: Life) -> set[str]:
    return {one.ip for one in PrimaryIps(life.world).get_all()}


def _change(life: Life, *names: str, typed: str = "yes\n") -> Result:
    goals = wanted(life.wish.settings())
    return oxide_replace(life.engine, goals, *names, "--new-address", typed=typed)


def _check(life: Life, *, refresh: bool = True) -> None:
    """The advised update finishes, and the state has every billed IP and no old address."""
    world = life.world
    assert not refresh or life.engine.refresh().ok
    run = life.engine.up(wanted(life.wish.settings()))
    assert run.ok, run.failures
    assert world.violations == world.interrupted == []
    assert not [one for one in world.touched if one[1] in ERASES]
    life.check_agreement()
    life.check_repeated()
    state = json.dumps(life.engine.state.exported(), default=str)
    assert not [one for one in world.released if one.startswith("198.") and one in state]


@pytest.mark.parametrize("refresh", [True, False])
@pytest.mark.parametrize("node", NODES)
def test_a_healthy_node_is_drained_and_restarted_once(node: str, *, refresh: bool) -> None:
    wish, name = NODES[node]
    life = _started(wish)
    old = _address(life, name)

    result = _change(life, name)

    assert result.code == 0, result.text
    assert f"Its primary IP {old} is deleted" in result.text
    assert f"{name} is running with the IP address {_address(life, name)}." in result.text
    assert life.world.released == [old] != [_address(life, name)]
    _check(life, refresh=refresh)
    steps = ["cordoned", *["drained"] * (name == WORKER), "shut down", "powered on", "uncordoned"]
    assert life.world.touched == [(name, one) for one in steps]


@pytest.mark.parametrize("end", ["kill", "Ctrl-C"])
@pytest.mark.parametrize("node", NODES)
def test_an_address_change_resumes_after_an_end_at_any_step(node: str, end: str) -> None:
    wish, name = NODES[node]
    start = _started(wish)
    for call in _calls_to_try(start, name):
        life = copy.deepcopy(start)
        world = life.world
        old = _address(life, name)
        if end == "kill":
            world.calls_until_kill = call
        else:
            world.at_call(call, progress.interrupt)
        first = _change(life, name)
        world.calls_until_kill = None
        world.at_call(None, None)
        progress._interrupted.clear()
        if end == "Ctrl-C" and _address(life, name) == old:
            assert _addresses(life) == _addresses(start), call
        if first.code != 0:
            again = _change(life, name)
            assert again.code == 0, (call, first.text, again.text)
        assert _address(life, name) not in ("", old), call
        _check(life)


def _calls_to_try(start: Life, name: str) -> list[int]:
    """The calls around each change at Hetzner, and some of the others."""
    life = copy.deepcopy(start)
    changes = []
    seen = []
    world = life.world
    call = life.world.call

    def noted() -> None:
        server = world.server_named(name)
        seen.append(repr((world.objects, server.on, server.public)))
        if seen[-2:-1] != seen[-1:]:
            changes.append(len(seen) - 1)
        call()

    world.call = noted
    assert _change(life, name).code == 0
    assert len(changes) >= 8
    # After the last call but one, the change is complete.
    return sorted({*changes, *range(0, len(seen), 1 if SOAK else 61)} - {len(seen) - 1})


def test_an_update_leaves_a_server_without_an_address_off_and_names_the_command() -> None:
    life = _started(ONE)
    world = life.world
    server = life.world.server_named(WORKER)
    call = world.call

    def killed_without_address() -> None:
        world.calls_until_kill = None if server.public else 0
        call()

    world.call = killed_without_address
    assert _change(life, WORKER).code is None
    del world.call

    run = life.engine.up(wanted(life.wish.settings()))

    assert not server.on
    assert f"run `oxide replace {WORKER} --new-address` again" in str(run.failures)
    assert _change(life, WORKER).code == 0
    _check(life)


def test_an_update_names_a_blocked_worker_and_its_advice_works() -> None:
    life = _started(ONE)
    world = life.world
    more = replace(ONE, pools={"worker": Pool(count=3)})
    world.blocked |= {f"192.0.{id_}.1" for id_ in range(world._ids + 1, world._ids + 9)}
    begin = world.now

    run = life.up(more)

    assert world.now - begin < 400
    advice = advice_in(run.failures.values())[0]
    assert "registry.k8s.io blocks its IP address 192.0." in advice.message
    assert advice.command == "oxide replace demo-worker-3 --new-address"
    advice.follow(life)
    _check(life)


def test_one_blocked_node_does_not_get_the_address_of_the_other() -> None:
    names = WORKER, "demo-worker-2"
    life = _started(ONE, *names)

    result = _change(life, *names)

    assert result.code == 0, result.text
    assert {*life.world.released} == life.world.blocked
    _check(life)


def test_blocked_addresses_are_held_until_a_new_one_works() -> None:
    life = _started(THREE, CONTROL_PLANE)
    life.world.released.append("198.51.7.1")
    life.world.blocked.add("198.51.7.1")

    first = _change(life, CONTROL_PLANE)

    assert "also blocks the new IP address 198.51.7.1" in first.text
    assert re.search(rf"run `\S*oxide replace {CONTROL_PLANE} --new-address`", first.text)
    assert life.world.released == []
    assert _change(life, CONTROL_PLANE).code == 0
    assert {*life.world.released} == life.world.blocked
    _check(life)


@pytest.mark.parametrize(
    ("name", "mark"),
    [
        (CONTROL_PLANE, {"protected": True}),
        (CONTROL_PLANE, {"labels": {}}),
        (WORKER, {"protected": True}),
        (WORKER, {"autoDelete": False}),
        (WORKER, {"labels": {"cluster": "demo"}}),
    ],
)
def test_an_address_of_the_user_is_kept(name: str, mark: dict[str, Any]) -> None:
    life = _started(ONE)
    old = PrimaryIps(life.world).of(life.world.server_named(name))
    old.update()
    life.world.objects[PRIMARY_IP, str(old.id)] |= mark

    result = _change(life, name)

    assert result.code == 0, result.text
    assert f"Its primary IP {old.ip} is kept, and is still billed" in result.text
    kept = PrimaryIps(life.world).get_by_id(old.id)
    assert (kept.assignee_id, kept.labels) == (None, mark.get("labels", {}))
    del life.world.objects[PRIMARY_IP, str(old.id)]
    _check(life)


@pytest.mark.parametrize(
    ("obstacle", "reason"),
    [
        ("quota", "has reached its limit of primary IPs"),
        ("quorum", "timed out waiting for the other control planes"),
        ("firewall", "Check that your IP address is in adminCidrs"),
        ("no", "Nothing was changed"),
    ],
)
def test_a_rejection_changes_nothing(obstacle: str, reason: str) -> None:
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

    result = _change(life, CONTROL_PLANE, typed="no\n" if obstacle == "no" else "yes\n")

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
def test_a_rejected_swap_returns_the_node_to_service(
    monkeypatch: pytest.MonkeyPatch, node: str, request_: str, code: str, reason: str
) -> None:
    wish, name = NODES[node]
    life = _started(wish)
    old = _address(life, name)
    before = _addresses(life)
    send = getattr(PrimaryIp, request_)

    def refuse(address: PrimaryIp, *arguments: Any) -> Any:
        if request_ == "assign" and address.ip == old:
            return send(address, *arguments)
        raise APIException(code, "refused", None)

    with monkeypatch.context() as patch:
        patch.setattr(PrimaryIp, request_, refuse)
        result = _change(life, name)

    assert result.code == 1
    assert reason in result.text
    assert life.world.touched[-2:] == [(name, "powered on"), (name, "uncordoned")]
    assert _address(life, name) == old
    assert _addresses(life) - {old} == before - {old}
    assert not [one for one in PrimaryIps(life.world).get_all() if "-old-" in one.name]
    assert _change(life, name).code == 0
    _check(life)


def test_a_lost_response_to_the_assignment_is_not_a_rejection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = _started(ONE)
    assign = PrimaryIp.assign

    def assign_twice(address: PrimaryIp, *arguments: Any) -> None:
        assign(address, *arguments)
        raise APIException("primary_ip_already_assigned", "refused", None)

    monkeypatch.setattr(PrimaryIp, "assign", assign_twice)

    assert _change(life, WORKER).code == 0
    _check(life)
