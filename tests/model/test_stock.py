"""
Lives in which Hetzner refuses orders: each documented fix ends in a cluster or an empty project.
"""

from dataclasses import replace

import pytest

from .desired_settings import Pool, Wish
from .life import Life
from .program import wanted
from .state import Run, recovered
from .stock import UNSUPPORTED, Stock

FIRST = Wish(pools={"worker": Pool(count=2), "db": Pool(count=1)})
FALLING_BACK = replace(FIRST, fallback_types=("cpx32",))


def _life(stock: Stock, seed: int = 1) -> Life:
    life = Life(seed)
    life.world.stock = stock
    return life


def _up(life: Life, wish: Wish) -> Run:
    life.world.sleep(100)
    return life.engine.up(wanted(wish.settings()))


def _types(life: Life) -> dict[str, str]:
    return {server.name: server.type for server in life.world.servers.values()}


def _assert_healthy(life: Life, wish: Wish) -> None:
    """All nodes run, nothing else is billed, and another `up` changes nothing."""
    world = life.world
    world.sleep(100)
    assert not world.violations
    assert not world.trials
    assert set(_types(life)) == set(wish.nodes())
    assert {n.name for n in world.nodes.values() if world.node_is_ready(n)} == set(wish.nodes())
    assert {member.name for member in world.voters()} == wish.control_plane_names()
    touched = len(world.touched)
    run = _up(life, wish)
    assert (run.ok, run.ops, len(world.touched)) == (True, [], touched)


def _assert_destroyed(life: Life) -> None:
    run = life.engine.destroy()
    world = life.world
    assert run.ok, run.failures
    # The model renames everything, and a renamed group that never had a server is not found.
    billed = [kind for kind, _ in world.objects if not kind.endswith("PlacementGroup")]
    assert (world.servers, world.trials, billed) == ({}, {}, [])


@pytest.mark.parametrize(
    ("stock", "cheap"),
    [
        (Stock(most={"cx33": 2}), 2),
        (Stock(most={"cx33": 4}, flags={"cx33": True}, servers=6), 4),
        (Stock(most={"cpx32": 0}, flags={"cx33": False, "cpx32": True}), 6),
        (Stock(flags={"cx33": False}), 6),
        (Stock(most={"cx33": 2}, flags={"cx33": True}, answer=UNSUPPORTED), 2),
        (Stock(vanishing=1), 5),
    ],
)
def test_one_run_ends_on_the_next_type(stock: Stock, cheap: int) -> None:
    life = _life(stock)
    run = _up(life, FALLING_BACK)

    assert run.ok, run.failures
    assert list(_types(life).values()).count("cx33") == cheap
    _assert_healthy(life, FALLING_BACK)


FIXES = {
    "fall-back type": FALLING_BACK,
    "different type": replace(
        FIRST,
        control_plane_type=1,
        pools={name: replace(pool, type=1) for name, pool in FIRST.pools.items()},
    ),
    "fewer nodes": replace(FIRST, control_planes=1, pools={"worker": Pool(count=1)}),
}


@pytest.mark.parametrize("fix", [*FIXES, "destroy"])
@pytest.mark.parametrize("vanishing", [0, 1])
def test_each_fix_works_after_the_stock_ended_at_the_second_server(
    fix: str, vanishing: int
) -> None:
    life = _life(Stock(most={"cx33": 2}, vanishing=vanishing))
    assert "resource_unavailable" in str(_up(life, FIRST).failures)
    assert all(server.is_control_plane for server in life.world.servers.values())

    if fix == "destroy":
        _assert_destroyed(life)
        return
    if vanishing:
        life.engine.refresh()
    run = _up(life, FIXES[fix])
    assert run.ok, run.failures
    _assert_healthy(life, FIXES[fix])


@pytest.mark.parametrize(
    ("limit", "fewer"),
    [
        (Stock(servers=2), Wish(control_planes=1, pools={"worker": Pool(count=1)})),
        (Stock(cores=20), Wish()),
        (Stock(primary_ips=2), Wish(control_planes=1)),
    ],
)
@pytest.mark.parametrize("seed", [1, 2])
def test_fewer_nodes_fit_whichever_servers_came_first(limit: Stock, fewer: Wish, seed: int) -> None:
    life = _life(limit, seed)
    assert "limit_exceeded" in str(_up(life, Wish(pools={"worker": Pool(count=5)})).failures)

    run = _up(life, fewer)
    assert run.ok, run.failures
    assert "reboot" not in {what for _, what in life.world.touched}
    _assert_healthy(life, fewer)


def test_a_lost_control_plane_comes_back_on_a_fallback_type_and_no_other_node_restarts() -> None:
    life = _life(Stock())
    world = life.world
    assert _up(life, FIRST).ok
    lost = world.server_named("demo-cp-2")
    world.stop(lost, "lost", for_good=True)
    del world.servers[lost.id]
    world.stock.most["cx33"] = 0
    world.touched.clear()

    life.engine.refresh()
    run = _up(life, FALLING_BACK)

    assert run.ok, run.failures
    assert _types(life) == dict.fromkeys(FIRST.nodes(), "cx33") | {"demo-cp-2": "cpx32"}
    assert {name for name, _ in world.touched} == {"demo-cp-2"}
    world.stock.most.clear()
    _assert_healthy(life, FALLING_BACK)


def test_a_run_that_is_killed_during_its_trial_orders_is_recovered() -> None:
    small = Wish(control_planes=1, pools={"worker": Pool(count=0)}, fallback_types=("cpx32",))
    left_trials = 0
    for kill_at in range(100):
        life = _life(Stock(most={"cx33": 1}, servers=1))
        life.world.calls_until_kill = kill_at
        assert _up(life, small).killed
        if life.world.servers:
            break
        if life.world.trials:
            left_trials += 1
            assert recovered(life.engine, wanted(small.settings()))
            _assert_healthy(life, small)
    assert left_trials
