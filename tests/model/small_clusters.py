"""Small clusters from which tests start, and the way back to their settings."""

from dataclasses import replace

from .desired_settings import ClusterSpec, Pool
from .flaws import Flaw
from .life import Faults, Life, kill_at

SINGLE = ClusterSpec(control_planes=1, pools={"worker": Pool(count=1)})
WITH_POOL = replace(SINGLE, pools={"worker": Pool(count=1), "a": Pool(count=2)})
THREE = replace(SINGLE, control_planes=3)


def started(spec: ClusterSpec, *flaws: Flaw) -> Life:
    life = Life(1)
    life.world.flaws += flaws
    run = life.up(spec)
    assert run.ok, run.failures
    life.world.sleep(100)
    life.world.touched.clear()
    return life


def with_pool(spec: ClusterSpec, **values: int) -> ClusterSpec:
    return replace(spec, pools={**spec.pools, "a": replace(spec.pools["a"], **values)})


def assert_reverts(life: Life, good: ClusterSpec) -> None:
    run = life.up(good)
    assert run.ok, run.failures
    life.check_consistency()
    life.check_idempotent()


def revert_after_a_kill(monkeypatch, mistake, faults: Faults) -> Life:
    """Kill `mistake(life)` after it has cordoned the worker of `SINGLE`, and run `up` again."""
    life = Life(seed=1)
    life.skips_recovery = True
    assert life.up(SINGLE).ok
    kill_at(life, monkeypatch, "demo-worker-1", "cordoned")
    mistake(life)
    assert life.world.nodes["demo-worker-1"].cordoned
    life.up(SINGLE, faults)
    return life
