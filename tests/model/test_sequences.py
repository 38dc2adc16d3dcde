"""Sequences of changes, kills and failures that random lives have found."""

from .life import Faults, Life
from .steps import Step


def test_a_cluster_that_never_started_converges_after_a_failed_scale_down() -> None:
    life = Life(1)
    Step(action="control_planes", value=1, faults=Faults(talos_refusals=9999)).on(life)
    life.world.server_named("demo-cp-1").dead = True
    Step(action="count", value=1, pool="worker").on(life)
    assert "cluster-cp-roster" in life.engine.last.failures

    life.settle()


def test_a_replaced_worker_gets_the_current_taints_on_its_old_node_object() -> None:
    life = Life(258)
    Step(action="control_planes", value=1).on(life)
    Step(action="count", value=1, pool="a").on(life)
    for server in life.world.servers.values():
        server.dead = server.name == "demo-a-1"
    Step(action="taint", value=2, pool="a").on(life)
    Step(action="replace a broken node").on(life)

    life.settle()


def test_removing_all_workers_pool_by_pool_converges() -> None:
    life = Life(714)
    for step in (
        Step(action="control_planes", value=1),
        Step(action="pool_sysctl", value=0, pool="a"),
        Step(action="count", value=0, pool="worker", pause=40.0),
        Step(action="remove pool", value=0, pool="a"),
    ):
        step.on(life)

    life.settle()


def test_removed_workers_rejoin_if_their_servers_still_exist() -> None:
    life = Life(11)
    for step in (
        Step(action="control_planes", value=1),
        Step(action="count", value=3, pool="worker"),
        Step(action="count", value=1, pool="worker", faults=Faults(interrupt_after=0)),
        Step(action="count", value=3, pool="worker"),
    ):
        step.on(life)

    life.settle()


def test_a_state_with_an_unfinished_change_is_recovered() -> None:
    life = Life(58174)
    Step(action="control_planes", value=1).on(life)
    Step(action="sysctl", value=1, faults=Faults(apply_refusals=99)).on(life)
    assert any(resource.init_errors for resource in life.engine.state.resources.values())

    life.recover()
    life.settle()


def test_a_recovery_that_is_killed_in_its_refresh_is_finished_by_the_next() -> None:
    life = Life(1)
    Step(action="control_planes", value=1).on(life)
    Step(action="sysctl", value=1, faults=Faults(kill_at=5)).on(life)

    for call in range(5):
        assert life.killed
        assert not life.recover(kill_at=call)
    life.settle()
