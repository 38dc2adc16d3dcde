"""Repairs come before everything else that needs the cluster."""

from dataclasses import replace

import pytest

from .desired_settings import ClusterSpec, Pool
from .flaws import BAD, Flaw
from .life import Faults, Life

SINGLE = ClusterSpec(control_planes=1, pools={"worker": Pool(count=1)})
THREE = replace(SINGLE, control_planes=3)
GROWN = replace(SINGLE, pools={"worker": Pool(count=2)})


def test_a_patch_that_broke_a_skipped_control_plane_does_not_reach_the_next_one():
    life = Life(1)
    three = replace(SINGLE, control_planes=3)
    life.world.flaws.append(Flaw("sysctl", "etcd"))
    assert life.up(three).ok
    assert not life.up(replace(three, sysctl=BAD)).ok

    run = life.up(replace(three, sysctl=BAD, skip=frozenset({"demo-cp-1"})))

    assert "rollout.skipNodes lists demo-cp-1" in run.failures["cluster-cp-2"]
    assert life.world.has_quorum()
    assert life.up(three).ok


@pytest.mark.parametrize(
    ("flaw", "bad"),
    [
        (Flaw("etcd_argument", "etcd"), replace(GROWN, etcd_argument=BAD)),
        (Flaw("type", "boot", "demo-cp-1"), replace(GROWN, control_plane_type=BAD)),
    ],
    ids=["patch", "type"],
)
def test_the_only_control_plane_is_repaired_before_a_worker_is_removed(flaw, bad):
    life = Life(1)
    life.world.flaws.append(flaw)
    assert life.up(SINGLE).ok
    assert not life.up(bad).ok
    assert life.world.server_named("demo-worker-2")
    assert not life.world.api_serves()

    assert life.up(SINGLE).failures == {}
    life.check_consistency()
    life.check_idempotent()


@pytest.mark.parametrize(("first", "second"), [("api", "etcd"), ("kubelet", "etcd")])
def test_a_bad_patch_for_control_planes_that_are_down_keeps_the_quorum(first, second):
    life = Life(1)
    life.world.flaws += [Flaw("udev", first), Flaw("sysctl", second)]
    assert not life.up(replace(THREE, udev=BAD)).ok
    life.world.touched.clear()

    assert not life.up(replace(THREE, udev=BAD, sysctl=BAD)).ok

    assert life.world.has_quorum()
    assert not {"demo-cp-2", "demo-cp-3"} & {name for name, _ in life.world.touched}
    life.settle()


@pytest.mark.parametrize("setting", ["api_argument", "sysctl"])
def test_a_patch_is_reverted_on_a_member_that_the_quorum_needs(setting):
    life = Life(1)
    life.world.flaws.append(Flaw(setting, "api"))
    assert life.up(THREE).ok
    assert not life.up(replace(THREE, **{setting: BAD})).ok
    life.world.server_named("demo-cp-3").dead = True

    life.up(THREE)

    assert life.world.serves(life.world.server_named("demo-cp-1"))


def test_an_upgrade_that_rolled_back_in_a_repair_is_not_repeated_in_that_run():
    life = Life(61766)
    bad = replace(THREE, talos=BAD)
    life.world.flaws.append(Flaw("talos", "upgrade"))
    assert not life.up(bad, Faults(ctrl_c_at=32)).ok
    life.world.sleep(40)

    run = life.up(replace(bad, sysctl=1))

    assert "has rolled back" in run.failures["cluster-cp-1"]
    assert life.world.touched.count(("demo-cp-1", "upgrade")) == 1
    assert "timed out" not in str(life.messages)
    life.settle()


def test_a_revert_that_could_not_reach_the_node_is_retried() -> None:
    life = Life(1)
    good = ClusterSpec(control_planes=1)
    life.world.flaws.append(Flaw("kubelet_argument", "kubelet"))
    assert not life.up(replace(good, kubelet_argument=BAD)).ok
    assert not life.up(good, Faults(locked_out=("Talos",))).ok

    assert life.up(good).ok
    life.check_consistency()
    life.check_idempotent()


def test_a_config_that_a_repair_failed_to_apply_after_a_restart_is_applied_later() -> None:
    life = Life(1)
    life.world.flaws.append(Flaw("type", "boot"))
    good = replace(SINGLE, pools={**SINGLE.pools, "a": Pool(count=1)})
    assert life.up(good).ok
    bad = replace(good, pools={**SINGLE.pools, "a": Pool(count=1, type=BAD, label=1)})
    assert not life.up(bad).ok

    assert life.up(good, Faults(apply_refusals=1)).ok

    assert "was not repaired" in str(life.messages)
    life.check_consistency()
