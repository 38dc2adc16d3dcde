"""Repairs come before everything else that needs the cluster."""

from dataclasses import replace

import pytest

from .flaws import BAD, Flaw
from .life import Life
from .wish import Pool, Wish

SINGLE = Wish(control_planes=1, pools={"worker": Pool(count=1)})
GROWN = replace(SINGLE, pools={"worker": Pool(count=2)})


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
