"""Lives in which a removal could lose a workload or etcd's quorum."""

from dataclasses import replace

import pytest

from oxide_components.provider.nodes.actions.removed_node import RemovedNode

from .advice import advice_in
from .desired_settings import Pool, Wish
from .life import Life, Trouble
from .program import wanted
from .state import Run

ONE_WORKER = Wish(pools={"worker": Pool(count=1)})


def _started(wish: Wish, seed: int = 1) -> Life:
    life = Life(seed)
    assert life.up(wish).ok
    life.world.sleep(100)
    return life


def _up(life: Life, wish: Wish) -> Run:
    """Run `up` without the invariants of `Life`, which knows no taints on control planes."""
    return life.engine.up(wanted(wish.settings()))


@pytest.fixture
def last_healthy_worker() -> Life:
    """A cluster whose first worker is dead, so that only the second one runs pods."""
    life = _started(Wish())
    world = life.world
    for name in life.wish.control_plane_names():
        taint = {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}
        world.nodes[name].taints = [taint]
    world.server_named("demo-worker-1").dead = True
    world.sleep(400)
    world.touched.clear()
    return life


def test_the_last_healthy_worker_stays_until_another_one_is_back(last_healthy_worker: Life) -> None:
    life = last_healthy_worker
    world = last_healthy_worker.world
    run = _up(life, ONE_WORKER)

    assert run.refused
    assert "demo-worker-1 is not Ready" in run.failures["cluster-cp-roster"]
    assert world.touched == []
    assert world.nodes["demo-worker-2"].pods

    world.boot(world.server_named("demo-worker-1"))
    world.sleep(100)
    assert _up(life, ONE_WORKER).ok
    done = [what for name, what in world.touched if name == "demo-worker-2"]
    assert done == ["cordoned", "drained", "reset", "Node object deleted", "server deleted"]


def test_all_workers_can_be_removed_while_one_is_dead(last_healthy_worker: Life) -> None:
    life = last_healthy_worker

    assert _up(life, replace(life.wish, pools={"worker": Pool(count=0)})).ok
    assert {one.name for one in life.world.servers.values()} == life.wish.control_plane_names()


@pytest.mark.parametrize(("seed", "workers"), [(0, 2), (0, 10), (1, 10), (2, 10)])
def test_a_control_plane_whose_wipe_fails_does_not_take_the_quorum(seed: int, workers: int) -> None:
    life = _started(Wish(pools={"worker": Pool(count=workers)}), seed)
    life.world.server_named("demo-cp-2").wipe_fails = True

    assert life.up(replace(life.wish, control_planes=1)).ok
    done = [what for name, what in life.world.touched if name == "demo-cp-2"]
    assert done.index("reset failed") < done.index("powered off") < done.index("server deleted")
    life.check_agreement()


def test_a_worker_whose_wipe_fails_does_not_register_again() -> None:
    life = _started(Wish())
    life.world.server_named("demo-worker-2").wipe_fails = True

    assert life.up(ONE_WORKER).ok
    assert ("demo-worker-2", "powered off") in life.world.touched
    life.check_agreement()


@pytest.mark.parametrize("action", ["cordon", "drain_if_up"])
def test_a_worker_that_joins_during_its_removal_is_drained_and_wiped(
    action: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    life = _started(Wish())
    world = life.world
    server = world.server_named("demo-worker-2")
    del world.nodes[server.name]
    server.dead = True
    original = getattr(RemovedNode, action)

    def join_afterwards(node: RemovedNode) -> None:
        original(node)
        if server.dead:
            world.boot(server)
            world.sleep(100)

    monkeypatch.setattr(RemovedNode, action, join_afterwards)
    world.touched.clear()

    assert life.up(ONE_WORKER).ok
    done = [what for name, what in world.touched if name == server.name]
    assert done == ["cordoned", "drained", "reset", "Node object deleted", "server deleted"]


def test_a_removed_control_plane_that_was_started_leaves_etcd_again_before_its_deletion() -> None:
    life = _started(Wish())
    world = life.world
    wish = replace(life.wish, control_planes=1)
    assert not life.up(wish, Trouble(apply_refusals=99)).ok
    world.boot(world.server_named("demo-cp-2"))
    world.sleep(200)
    assert len(world.voters()) == 2

    assert life.up(wish).ok
    life.check_agreement()


def test_a_control_plane_whose_etcd_is_down_is_removed_first(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = _started(Wish())
    world = life.world
    started = life.world.started
    monkeypatch.setattr(world, "started", lambda one: started(one) and one.name != "demo-cp-2")

    assert life.up(replace(life.wish, control_planes=1)).ok
    removed = [name for name, what in world.touched if what == "remove from etcd"]
    assert removed == ["demo-cp-2", "demo-cp-3"]
    life.check_agreement()


def test_control_planes_are_not_removed_while_the_one_that_stays_is_unhealthy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = _started(Wish())
    world = life.world
    first = life.world.server_named("demo-cp-1")
    world.touched.clear()
    # Its etcd member and its API server work.
    monkeypatch.setattr(world, "node_is_ready", lambda node: node.name != first.name)

    run = _up(life, replace(life.wish, control_planes=1))

    assert "demo-cp-1 not ready" in run.failures["cluster-cp-roster"]
    assert {name for name, _ in world.touched} <= {first.name}


def test_the_advice_for_a_local_volume_works_without_a_node_object() -> None:
    life = _started(Wish(control_planes=1))
    life.world.local_volumes.add("demo-worker-2")
    del life.world.nodes["demo-worker-2"]
    fewer = replace(ONE_WORKER, control_planes=1)

    for advice in advice_in(life.up(fewer).failures.values()):
        advice.follow(life)

    assert life.world.local_volumes == set()
    assert life.up(fewer).ok
