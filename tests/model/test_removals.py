"""Lives in which a removal could lose a workload or etcd's quorum."""

from dataclasses import replace

import pytest

from oxide_components.cluster.nodes.removal import RemovedNode

from .advice import advice_in
from .desired_settings import ClusterSpec, Pool
from .life import Faults, Life
from .program import declared_goals
from .state import Run

ONE_WORKER = ClusterSpec(pools={"worker": Pool(count=1)})


def _started(spec: ClusterSpec, seed: int = 1) -> Life:
    life = Life(seed)
    assert life.up(spec).ok
    life.world.sleep(100)
    return life


def _up(life: Life, spec: ClusterSpec) -> Run:
    """Run `up` without the invariants of `Life`, which knows no taints on control planes."""
    return life.engine.up(declared_goals(spec.settings()))


@pytest.fixture
def last_healthy_worker() -> Life:
    """A cluster whose first worker is dead, so that only the second one runs pods."""
    life = _started(ClusterSpec())
    world = life.world
    for name in life.spec.control_plane_names():
        taint = {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}
        world.nodes[name].taints = [taint]
    world.server_named("demo-worker-1").dead = True
    world.sleep(400)
    world.touched.clear()
    return life


def test_the_last_healthy_worker_is_not_removed_until_another_is_ready(
    last_healthy_worker: Life,
) -> None:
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
    actions = [action for name, action in world.touched if name == "demo-worker-2"]
    assert actions == ["cordoned", "drained", "reset", "Node object deleted", "server deleted"]


def test_all_workers_can_be_removed_while_one_is_dead(last_healthy_worker: Life) -> None:
    life = last_healthy_worker

    assert _up(life, replace(life.spec, pools={"worker": Pool(count=0)})).ok
    assert {
        server.name for server in life.world.servers.values()
    } == life.spec.control_plane_names()


@pytest.mark.parametrize(("seed", "workers"), [(0, 2), (0, 10), (1, 10), (2, 10)])
def test_a_failed_wipe_of_a_control_plane_keeps_the_quorum(seed: int, workers: int) -> None:
    life = _started(ClusterSpec(pools={"worker": Pool(count=workers)}), seed)
    life.world.server_named("demo-cp-2").wipe_fails = True

    assert life.up(replace(life.spec, control_planes=1)).ok
    actions = [action for name, action in life.world.touched if name == "demo-cp-2"]
    assert (
        actions.index("reset failed")
        < actions.index("powered off")
        < actions.index("server deleted")
    )
    life.check_consistency()


def test_a_worker_whose_wipe_fails_does_not_register_again() -> None:
    life = _started(ClusterSpec())
    life.world.server_named("demo-worker-2").wipe_fails = True

    assert life.up(ONE_WORKER).ok
    assert ("demo-worker-2", "powered off") in life.world.touched
    life.check_consistency()


@pytest.mark.parametrize("action", ["cordon", "drain_if_up"])
def test_a_worker_that_joins_during_its_removal_is_drained_and_wiped(
    action: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    life = _started(ClusterSpec())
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
    actions = [action for name, action in world.touched if name == server.name]
    assert actions == ["cordoned", "drained", "reset", "Node object deleted", "server deleted"]


def test_a_removed_control_plane_that_was_started_leaves_etcd_again_before_its_deletion() -> None:
    life = _started(ClusterSpec())
    world = life.world
    spec = replace(life.spec, control_planes=1)
    assert not life.up(spec, Faults(apply_refusals=99)).ok
    world.boot(world.server_named("demo-cp-2"))
    world.sleep(200)
    assert len(world.voters()) == 2

    assert life.up(spec).ok
    life.check_consistency()


def test_a_control_plane_whose_etcd_is_down_is_removed_first(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = _started(ClusterSpec())
    world = life.world
    is_running = life.world.is_member_running
    monkeypatch.setattr(
        world, "is_member_running", lambda member: is_running(member) and member.name != "demo-cp-2"
    )

    assert life.up(replace(life.spec, control_planes=1)).ok
    removed = [name for name, action in world.touched if action == "remove from etcd"]
    assert removed == ["demo-cp-2", "demo-cp-3"]
    life.check_consistency()


def test_control_planes_are_not_removed_while_the_one_that_stays_is_unhealthy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = _started(ClusterSpec())
    world = life.world
    first = life.world.server_named("demo-cp-1")
    world.touched.clear()
    # Its etcd member and its API server work.
    monkeypatch.setattr(world, "node_is_ready", lambda node: node.name != first.name)

    run = _up(life, replace(life.spec, control_planes=1))

    assert "demo-cp-1 not ready" in run.failures["cluster-cp-roster"]
    assert {name for name, _ in world.touched} <= {first.name}


def test_the_advice_for_a_local_volume_works_without_a_node_object() -> None:
    life = _started(ClusterSpec(control_planes=1))
    life.world.local_volumes.add("demo-worker-2")
    del life.world.nodes["demo-worker-2"]
    fewer = replace(ONE_WORKER, control_planes=1)

    for advice in advice_in(life.up(fewer).failures.values()):
        advice.follow(life)

    assert life.world.local_volumes == set()
    assert life.up(fewer).ok
