"""Ctrl-C at each step of a run: no disruptive step begins afterwards, and the next run finishes."""

import copy
import threading
from dataclasses import replace
from itertools import count

import pytest

from oxide_components.common.process import progress

from .desired_settings import ClusterSpec, Pool
from .life import Life

START = ClusterSpec(control_planes=3, pools={"worker": Pool(count=2)})
SMALL = replace(START, control_planes=1)

CHANGES = {
    "reboot": (SMALL, replace(SMALL, udev=1)),
    "talos": (SMALL, replace(SMALL, talos=1)),
    "server type": (SMALL, replace(SMALL, pools={"worker": Pool(count=2, type=1)})),
    "removal": (START, replace(SMALL, pools={"worker": Pool(count=1)})),
}

REPAIRS = {"uncordoned", "powered on", "server type changed"}
"""Steps that bring a node back. A server that is off gets its new type before it starts."""


def _interrupted(
    life: Life, spec: ClusterSpec, step: int, patch: pytest.MonkeyPatch
) -> list[str] | None:
    """
    Press Ctrl-C during a run's step with this number, and return the steps that began later.

    None if the run has fewer steps.
    """
    world = life.world
    touch = life.world.touch
    last = len(world.touched) + step + 1

    def touch_and_interrupt(name: str, action: str) -> None:
        touch(name, action)
        if len(world.touched) == last:
            progress.interrupt()

    with patch.context() as during:
        during.setattr(progress, "_interrupted", threading.Event())
        during.setattr(world, "touch", touch_and_interrupt)
        life.up(spec)
    return [action for _, action in world.touched[last:]] if len(world.touched) >= last else None


def _started(spec: ClusterSpec) -> Life:
    life = Life(1)
    assert life.up(spec).ok
    life.world.sleep(100)
    return life


@pytest.mark.parametrize("change", CHANGES)
def test_no_disruptive_step_begins_after_ctrl_c(
    change: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    before, after = CHANGES[change]
    start = _started(before)
    for step in count():
        life = copy.deepcopy(start)
        later = _interrupted(life, after, step, monkeypatch)
        if later is None:
            break

        assert set(later) <= REPAIRS, f"after step {step}"
        assert "hcloud server reset" not in str(life.engine.last.failures)
        assert life.up(after).ok, life.engine.last.failures
        life.check_consistency()
    assert step >= 8


def test_a_control_plane_rejoins_etcd_if_its_interrupted_removal_is_reverted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = _started(START)
    assert _interrupted(life, SMALL, 2, monkeypatch) == ["uncordoned"]
    assert ("demo-cp-3", "remove from etcd") in life.world.touched

    assert life.up(START).ok
    life.check_consistency()
