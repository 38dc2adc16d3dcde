"""
Lives in which Hetzner refuses orders: each documented fix ends in a cluster or an empty project.
"""

from dataclasses import replace

import pytest

from .desired_settings import ClusterSpec, Pool
from .life import Life
from .program import declared_goals
from .state import Run, oxide_recover
from .stock import UNSUPPORTED, Stock

INITIAL = ClusterSpec(pools={"worker": Pool(count=2), "db": Pool(count=1)})
WITH_FALLBACK = replace(INITIAL, fallback_types=("cpx32",))


def _life(stock: Stock, seed: int = 1) -> Life:
    life = Life(seed)
    life.world.stock = stock
    return life


def _up(life: Life, spec: ClusterSpec) -> Run:
    life.world.sleep(100)
    return life.engine.up(declared_goals(spec.settings()))


def _types(life: Life) -> dict[str, str]:
    return {server.name: server.type for server in life.world.servers.values()}


def _assert_healthy(life: Life, spec: ClusterSpec) -> None:
    """All nodes run, nothing else is billed, and another `up` changes nothing."""
    world = life.world
    world.sleep(100)
    assert not world.violations
    assert not world.trials
    assert set(_types(life)) == set(spec.nodes())
    assert {n.name for n in world.nodes.values() if world.node_is_ready(n)} == set(spec.nodes())
    assert {member.name for member in world.voters()} == spec.control_plane_names()
    touched = len(world.touched)
    run = _up(life, spec)
    assert (run.ok, run.ops, len(world.touched)) == (True, [], touched)


def _assert_destroyed(life: Life) -> None:
    run = life.engine.destroy()
    world = life.world
    assert run.ok, run.failures
    # The model renames everything, and a renamed group that never had a server is not found.
    billed = [kind for kind, _ in world.objects if not kind.endswith("PlacementGroup")]
    assert (world.servers, world.trials, billed) == ({}, {}, [])


@pytest.mark.parametrize(
    ("stock", "preferred_count"),
    [
        (Stock(capacity={"cx33": 2}), 2),
        (Stock(capacity={"cx33": 4}, flags={"cx33": True}, servers=6), 4),
        (Stock(capacity={"cpx32": 0}, flags={"cx33": False, "cpx32": True}), 6),
        (Stock(flags={"cx33": False}), 6),
        (Stock(capacity={"cx33": 2}, flags={"cx33": True}, refusal_code=UNSUPPORTED), 2),
        (Stock(vanishing=1), 5),
    ],
)
def test_one_run_orders_the_fallback_type_only_for_rejected_servers(
    stock: Stock, preferred_count: int
) -> None:
    life = _life(stock)
    run = _up(life, WITH_FALLBACK)

    assert run.ok, run.failures
    assert list(_types(life).values()).count("cx33") == preferred_count
    _assert_healthy(life, WITH_FALLBACK)


FIXES = {
    "fall-back type": WITH_FALLBACK,
    "different type": replace(
        INITIAL,
        control_plane_type=1,
        pools={name: replace(pool, type=1) for name, pool in INITIAL.pools.items()},
    ),
    "fewer nodes": replace(INITIAL, control_planes=1, pools={"worker": Pool(count=1)}),
}


@pytest.mark.parametrize("fix", [*FIXES, "destroy"])
@pytest.mark.parametrize("vanishing", [0, 1])
def test_each_documented_fix_works_after_a_type_sells_out_during_creation(
    fix: str, vanishing: int
) -> None:
    life = _life(Stock(capacity={"cx33": 2}, vanishing=vanishing))
    assert "resource_unavailable" in str(_up(life, INITIAL).failures)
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
        (Stock(servers=2), ClusterSpec(control_planes=1, pools={"worker": Pool(count=1)})),
        (Stock(cores=20), ClusterSpec()),
        (Stock(primary_ips=2), ClusterSpec(control_planes=1)),
    ],
)
@pytest.mark.parametrize("seed", [1, 2])
def test_fewer_nodes_fit_the_quota_whichever_servers_were_created_first(
    limit: Stock, fewer: ClusterSpec, seed: int
) -> None:
    life = _life(limit, seed)
    assert "limit_exceeded" in str(_up(life, ClusterSpec(pools={"worker": Pool(count=5)})).failures)

    run = _up(life, fewer)
    assert run.ok, run.failures
    assert "reboot" not in {action for _, action in life.world.touched}
    _assert_healthy(life, fewer)


def test_a_lost_control_plane_comes_back_on_a_fallback_type_and_no_other_node_restarts() -> None:
    life = _life(Stock())
    world = life.world
    assert _up(life, INITIAL).ok
    lost = world.server_named("demo-cp-2")
    world.stop(lost, "lost", permanently=True)
    del world.servers[lost.id]
    world.stock.capacity["cx33"] = 0
    world.touched.clear()

    life.engine.refresh()
    run = _up(life, WITH_FALLBACK)

    assert run.ok, run.failures
    assert _types(life) == dict.fromkeys(INITIAL.nodes(), "cx33") | {"demo-cp-2": "cpx32"}
    assert {name for name, _ in world.touched} == {"demo-cp-2"}
    world.stock.capacity.clear()
    _assert_healthy(life, WITH_FALLBACK)


def test_a_run_that_is_killed_during_its_trial_orders_is_recovered() -> None:
    small = ClusterSpec(
        control_planes=1, pools={"worker": Pool(count=0)}, fallback_types=("cpx32",)
    )
    left_trials = 0
    for kill_at in range(100):
        life = _life(Stock(capacity={"cx33": 1}, servers=1))
        life.world.calls_until_kill = kill_at
        assert _up(life, small).killed
        if life.world.servers:
            break
        if life.world.trials:
            left_trials += 1
            assert oxide_recover(life.engine, declared_goals(small.settings()))
            _assert_healthy(life, small)
    assert left_trials
