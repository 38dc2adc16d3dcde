"""Ctrl-C at each step of a run: no disruptive step begins afterwards, and the next run finishes."""

import copy
import threading
from dataclasses import replace
from itertools import count

import pytest

from oxide_components.common.process import progress

from .desired_settings import Pool, Wish
from .life import Life

START = Wish(control_planes=3, pools={"worker": Pool(count=2)})
SMALL = replace(START, control_planes=1)

CHANGES = {
    "reboot": (SMALL, replace(SMALL, udev=1)),
    "talos": (SMALL, replace(SMALL, talos=1)),
    "server type": (SMALL, replace(SMALL, pools={"worker": Pool(count=2, type=1)})),
    "removal": (START, replace(SMALL, pools={"worker": Pool(count=1)})),
}

REPAIRS = {"uncordoned", "powered on", "server type changed"}
"""Steps that bring a node back. A server that is off gets its new type before it starts."""


def _interrupted(life: Life, wish: Wish, step: int, patch: pytest.MonkeyPatch) -> list[str] | None:
    """
    Press Ctrl-C during a run's step with this number, and return the steps that began later.

    None if the run has fewer steps.
    """
    world = life.world
    touch = life.world.touch
    last = len(world.touched) + step + 1

    def touch_and_interrupt(name: str, what: str) -> None:
        touch(name, what)
        if len(world.touched) == last:
            progress.interrupt()

    with patch.context() as during:
        during.setattr(progress, "_interrupted", threading.Event())
        during.setattr(world, "touch", touch_and_interrupt)
        life.up(wish)
    return [what for _, what in world.touched[last:]] if len(world.touched) >= last else None


def _started(wish: Wish) -> Life:
    life = Life(1)
    assert life.up(wish).ok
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
        life.check_agreement()
    assert step >= 8


def test_a_control_plane_that_left_etcd_before_ctrl_c_rejoins_with_the_old_number(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    life = _started(START)
    assert _interrupted(life, SMALL, 2, monkeypatch) == ["uncordoned"]
    assert ("demo-cp-3", "remove from etcd") in life.world.touched

    assert life.up(START).ok
    life.check_agreement()
