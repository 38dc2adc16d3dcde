"""Removing one worker by its number."""

from typing import Any

from .desired_settings import Pool, Wish
from .life import Life
from .program import wanted


def test_named_workers_are_removed_and_no_other_node_is_touched() -> None:
    life = Life(1)
    wish = Wish(pools={"worker": Pool(count=3), "db": Pool(count=2)})
    assert life.up(wish).ok
    world = life.world
    world.sleep(100)
    world.touched.clear()
    settings: dict[str, Any] = {**wish.settings(), "workersWithout": "2"}
    settings["workerPools"][0]["without"] = [1]

    assert life.engine.up(wanted(settings)).ok

    removed = {"demo-worker-2", "demo-db-1"}
    assert {name for name, _ in world.touched} == removed
    for name in removed:
        steps = [what for one, what in world.touched if one == name]
        assert steps == ["cordoned", "drained", "reset", "Node object deleted", "server deleted"]
    assert life.engine.up(wanted(settings)).ops == []

    assert life.up(wish).ok
    life.check_agreement()
