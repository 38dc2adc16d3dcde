"""Ten times the nodes and pods cost at most twelve times the work. Calls are counted, not timed."""

import cProfile
import pstats
import tracemalloc

import pytest

from bench.scale_scheduling import plan, room


def _calls_and_bytes(work):
    work()
    with cProfile.Profile() as profile:
        work()
    tracemalloc.start()
    try:
        work()
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    return pstats.Stats(profile).total_calls, peak


@pytest.mark.parametrize("scenario", [room, plan])
def test_the_work_grows_with_the_cluster_and_not_with_its_square(scenario):
    calls, peak = _calls_and_bytes(scenario(1))
    more_calls, higher_peak = _calls_and_bytes(scenario(10))

    assert more_calls <= 12 * calls
    assert higher_peak <= 12 * peak


def test_the_scenarios_cover_every_pod_and_node():
    assert len(room(1)().moves) == 90
    assert "10 drained and rebooted" in plan(1)()
    assert "5 more will wait for pods in namespace shop" in plan(1)()
