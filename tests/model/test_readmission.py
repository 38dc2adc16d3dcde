"""Nodes that are added back to the settings after their removal has started."""

from dataclasses import replace

import pytest

from oxide_components.common.process import progress

from .desired_settings import ClusterSpec, Pool
from .life import Life, interrupt_at
from .program import declared_goals
from .state import Run


def _up(life: Life, spec: ClusterSpec) -> Run:
    life.spec = spec
    try:
        return life.engine.up(declared_goals(spec.settings()))
    finally:
        progress._interrupted.clear()


def _rebuilt(life: Life) -> list[str]:
    return sorted(name for name, action in life.world.touched if action == "rebuilt")


def test_a_control_plane_that_has_left_etcd_is_rebuilt(monkeypatch: pytest.MonkeyPatch) -> None:
    life = Life(1)
    spec = ClusterSpec()
    assert _up(life, spec).ok
    interrupt_at(life, monkeypatch, "demo-cp-3", "remove from etcd")
    assert not _up(life, replace(spec, control_planes=1)).ok
    life.world.sleep(300)

    begin = life.world.now
    run = _up(life, spec)

    assert run.ok, run.failures
    assert life.world.now - begin < 600, "no repair waits for it in vain"
    assert _rebuilt(life) == ["demo-cp-3"]
    assert life.world.violations == []
    life.check_consistency()
    life.check_idempotent()


def test_wiped_nodes_rejoin_with_the_current_versions_and_config(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = Life(1)
    spec = ClusterSpec(kubernetes=1, talos=1, sysctl=1)
    assert _up(life, ClusterSpec()).ok
    assert _up(life, spec).ok
    interrupt_at(life, monkeypatch, "demo-cp-2", "Node object deleted")
    fewer = replace(spec, control_planes=1, pools={"worker": Pool(count=1)})
    assert not _up(life, fewer).ok
    assert life.world.nodes.keys() == {"demo-cp-1", "demo-worker-1"}

    run = _up(life, spec)

    assert run.ok, run.failures
    assert {node.kubelet for node in life.world.nodes.values()} == {"v1.35.3"}
    assert _rebuilt(life) == ["demo-cp-2", "demo-cp-3", "demo-worker-2"]
    assert life.world.violations == []
    life.check_consistency()
    life.check_idempotent()


@pytest.mark.parametrize("is_off", [False, True], ids=["crashed", "off"])
def test_an_unreachable_node_keeps_its_disk_if_its_removal_never_started(is_off: bool) -> None:
    life = Life(1)
    spec = ClusterSpec(control_planes=1)
    assert _up(life, spec).ok
    life.world.no_stock = 9
    assert not _up(life, replace(spec, pools={"worker": Pool(count=2, generation=2)})).ok
    server = life.world.server_named("demo-worker-2")
    server.dead = True
    server.on = not is_off
    life.world.sleep(100)

    run = _up(life, spec)

    assert _rebuilt(life) == []
    assert run.ok if is_off else "`oxide replace demo-worker-2`" in str(run.failures)


def test_a_worker_is_rebuilt_in_the_run_that_removes_control_planes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = Life(1)
    spec = ClusterSpec()
    assert _up(life, spec).ok
    interrupt_at(life, monkeypatch, "demo-worker-2", "Node object deleted")
    assert not _up(life, replace(spec, pools={"worker": Pool(count=1)})).ok

    run = _up(life, replace(spec, control_planes=1))

    assert run.ok, run.failures
    assert _rebuilt(life) == ["demo-worker-2"]
    life.check_consistency()
