"""The few lives that `make test` runs. `Life` checks all invariants after each step."""

from dataclasses import replace

import pytest

from .desired_settings import Pool
from .life import Faults
from .lives import story
from .small_clusters import SINGLE, THREE, assert_reverts, revert_after_a_kill, started

WORKER = "demo-worker-1"

RESTARTS = {
    "config": replace(THREE, udev=1),
    "Talos": replace(THREE, talos=1),
    "server type": replace(THREE, control_plane_type=1, pools={"worker": Pool(count=1, type=1)}),
}

CORDONS = {
    "removal": lambda life: life.up(replace(SINGLE, pools={"worker": Pool(count=0)})),
    "update": lambda life: life.up(replace(SINGLE, udev=1)),
    "replacement": lambda life: life.replace_node(WORKER),
}


@pytest.mark.parametrize("change", RESTARTS)
def test_each_node_is_drained_and_restarted_once(change):
    life = started(THREE)

    assert life.up(RESTARTS[change]).ok

    assert {name for name, action in life.world.touched if action == "cordoned"} == {*THREE.nodes()}
    # In the model, only workers have pods.
    assert (WORKER, "drained") in life.world.touched
    assert [server.boot for server in life.world.servers.values()] == [2] * 4


def test_a_control_plane_scale_down_keeps_the_quorum():
    life = started(THREE)

    assert_reverts(life, SINGLE)

    assert [member.name for member in life.world.members.values()] == ["demo-cp-1"]


@pytest.mark.parametrize("cause", CORDONS)
def test_the_journal_returns_a_node_to_service_after_a_kill(cause, monkeypatch):
    life = revert_after_a_kill(monkeypatch, CORDONS[cause], Faults())

    assert life.engine.last.ok
    assert not life.world.nodes[WORKER].cordoned


def test_a_run_that_cannot_read_the_journal_does_not_succeed(monkeypatch):
    life = revert_after_a_kill(monkeypatch, CORDONS["replacement"], Faults(listing_refusals=99))

    assert not life.engine.last.ok
    assert_reverts(life, SINGLE)


@pytest.mark.parametrize("number", [1, 2, 3])
def test_a_random_life_keeps_the_invariants(number):
    assert story(number).failure() is None
