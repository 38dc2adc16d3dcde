"""Removing one worker by its number."""

from typing import Any

from .desired_settings import ClusterSpec, Pool
from .life import Life
from .program import declared_goals


def test_named_workers_are_removed_and_no_other_node_is_touched() -> None:
    life = Life(1)
    spec = ClusterSpec(pools={"worker": Pool(count=3), "db": Pool(count=2)})
    assert life.up(spec).ok
    world = life.world
    world.sleep(100)
    world.touched.clear()
    settings: dict[str, Any] = {**spec.settings(), "workersWithout": "2"}
    settings["workerPools"][0]["without"] = [1]

    assert life.engine.up(declared_goals(settings)).ok

    removed = {"demo-worker-2", "demo-db-1"}
    assert {name for name, _ in world.touched} == removed
    for name in removed:
        steps = [action for node, action in world.touched if node == name]
        assert steps == ["cordoned", "drained", "reset", "Node object deleted", "server deleted"]
    assert life.engine.up(declared_goals(settings)).ops == []

    assert life.up(spec).ok
    life.check_consistency()
