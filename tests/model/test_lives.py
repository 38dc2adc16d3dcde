"""
Random lives of clusters: whatever is changed, broken, killed or interrupted, the invariants hold.

The real program and the real life cycles run on a world in memory. `make test-all` runs the same
few lives each time. With OXIDE_SOAK, the lives start at that number, and OXIDE_LIVES says how many.
"""

import os

import pytest

from tests.support.soak import SEED, SOAK

from .lives import Story, story
from .regressions import REGRESSIONS

_COUNT = int(os.environ.get("OXIDE_LIVES", "500"))
_DEFAULT_NUMBERS = (11, 12, 13, 21, 22, 23, 31, 32, 33)


@pytest.mark.parametrize("number", range(SEED, SEED + _COUNT) if SOAK else _DEFAULT_NUMBERS)
def test_every_life_of_a_cluster_keeps_the_invariants(number: int) -> None:
    _check_story(story(number))


@pytest.mark.parametrize("life", REGRESSIONS, ids=lambda life: str(life.seed))
def test_a_life_that_once_failed_keeps_the_invariants(life: Story) -> None:
    _check_story(life)


def _check_story(life: Story) -> None:
    if life.failure() is not None:
        shortest = life.shrunk()
        pytest.fail(f"{shortest.failure()}\n{shortest}", pytrace=False)
