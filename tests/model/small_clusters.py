"""Small clusters from which tests start, and the way back to their settings."""

from dataclasses import replace

from .flaws import Flaw
from .life import Life
from .wish import Pool, Wish

SINGLE = Wish(control_planes=1, pools={"worker": Pool(count=1)})
WITH_POOL = replace(SINGLE, pools={"worker": Pool(count=1), "a": Pool(count=2)})
THREE = replace(SINGLE, control_planes=3)


def started(wish: Wish, *flaws: Flaw) -> Life:
    life = Life(1)
    life.world.flaws += flaws
    run = life.up(wish)
    assert run.ok, run.failures
    life.world.sleep(100)
    life.world.touched.clear()
    return life


def with_pool(wish: Wish, **values: int) -> Wish:
    return replace(wish, pools={**wish.pools, "a": replace(wish.pools["a"], **values)})


def assert_reverts(life: Life, good: Wish) -> None:
    run = life.up(good)
    assert run.ok, run.failures
    life.check_agreement()
    life.check_repeated()
