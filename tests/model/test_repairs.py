"""Repairs come before everything else that needs the cluster."""

from dataclasses import replace

import pytest

from .flaws import BAD, Flaw
from .life import Life
from .wish import Pool, Wish

SINGLE = Wish(control_planes=1, pools={"worker": Pool(count=1)})
GROWN = replace(SINGLE, pools={"worker": Pool(count=2)})


def test_a_patch_that_broke_a_skipped_control_plane_does_not_reach_the_next_one():
    life, three = Life(1), replace(SINGLE, control_planes=3)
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
    life.check_agreement()
    life.check_repeated()
