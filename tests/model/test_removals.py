"""Lives in which a removal could lose a workload or etcd's quorum."""

from dataclasses import replace

import pytest

from .life import Life
from .program import wanted
from .state import Run
from .wish import Pool, Wish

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
    life, world = last_healthy_worker, last_healthy_worker.world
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
