"""Sequences of changes, kills and failures that random lives have found."""

from .life import Life, Trouble
from .steps import Step


def test_a_cluster_that_never_came_up_takes_the_old_number_back() -> None:
    life = Life(1)
    Step(what="control_planes", value=1, trouble=Trouble(talos_refusals=9999)).on(life)
    life.world.server_named("demo-cp-1").dead = True
    Step(what="count", value=1, pool="worker").on(life)
    assert "cluster-cp-roster" in life.engine.last.failures

    life.settle()


def test_a_replaced_worker_has_the_taints_of_today_on_the_node_object_of_its_predecessor() -> None:
    life = Life(258)
    Step(what="control_planes", value=1).on(life)
    Step(what="count", value=1, pool="a").on(life)
    for server in life.world.servers.values():
        server.dead = server.name == "demo-a-1"
    Step(what="taint", value=2, pool="a").on(life)
    Step(what="replace a broken node").on(life)

    life.settle()


def test_a_change_that_restarts_no_kubelet_ends_once_its_leases_have_gone_on() -> None:
    life = Life(714)
    for step in (
        Step(what="control_planes", value=1),
        Step(what="pool_sysctl", value=0, pool="a"),
        Step(what="count", value=0, pool="worker", pause=40.0),
        Step(what="remove pool", value=0, pool="a"),
    ):
        step.on(life)

    life.settle()


def test_workers_that_have_left_come_back_where_their_servers_are_not_deleted_yet() -> None:
    life = Life(11)
    for step in (
        Step(what="control_planes", value=1),
        Step(what="count", value=3, pool="worker"),
        Step(what="count", value=1, pool="worker", trouble=Trouble(interrupt_after=0)),
        Step(what="count", value=3, pool="worker"),
    ):
        step.on(life)

    life.settle()


def test_a_state_with_an_unfinished_change_is_recovered() -> None:
    life = Life(58174)
    Step(what="control_planes", value=1).on(life)
    Step(what="sysctl", value=1, trouble=Trouble(apply_refusals=99)).on(life)
    assert any(one.init_errors for one in life.engine.state.resources.values())

    life.recover()
    life.settle()


def test_a_recovery_that_is_killed_in_its_refresh_is_finished_by_the_next() -> None:
    life = Life(1)
    Step(what="control_planes", value=1).on(life)
    Step(what="sysctl", value=1, trouble=Trouble(kill_at=5)).on(life)

    for call in range(5):
        assert life.killed
        assert not life.recover(kill_at=call)
    life.settle()
