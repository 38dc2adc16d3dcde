"""
After the engine is killed at any point, `recover` finishes the run without duplicates or losses.

test_killed_engine.py covers some chosen points in `make test-all`.
"""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest

from tests.lab.helpers.killed_engines import (
    Point,
    assert_consistent,
    grow_and_shrink,
    kill_and_recover,
)
from tests.lab.helpers.stacks import Stack
from tests.support.soak import SEED


@dataclass(frozen=True, kw_only=True)
class Round:
    """One cluster's lifecycle, with the engine killed in each of three runs."""

    create: Point
    grow: Point
    shrink: Point


FIRST = Round(
    # Helm leaves a release pending when it is killed.
    create=Point(moment="kubernetes:helm.sh/v3:Release", delay=0.4),
    grow=Point(moment=9, delay=0.2),
    shrink=Point(moment=2, delay=0.6),
)


def _rounds(number: int) -> list[Round]:
    """Points that together are spread evenly over each of the three runs."""
    rng = random.Random(SEED)  # noqa: S311

    def spread(longest_delay: float) -> list[Point]:
        points = [
            Point(
                moment=(step + rng.random()) / number,
                delay=rng.uniform(0, longest_delay),
            )
            for step in range(number)
        ]
        rng.shuffle(points)
        return points

    # Steps on a running cluster take longer than the engine's own steps.
    return [
        Round(create=create, grow=grow, shrink=shrink)
        for create, grow, shrink in zip(spread(0.4), spread(1.5), spread(1.5), strict=True)
    ]


@pytest.fixture
def new_cluster(new_stack: Callable[..., Stack]) -> Iterator[Callable[..., Stack]]:
    """Creates undeployed stacks, and deletes their servers afterwards."""
    stacks: list[Stack] = []

    def make(name: str, **settings: object) -> Stack:
        stacks.append(new_stack(name, **settings))
        return stacks[-1]

    yield make
    for stack in stacks:
        stack.discard()


@pytest.mark.parametrize(
    ("number", "points"),
    list(enumerate([FIRST, *_rounds(5)], start=1)),
    ids=lambda value: str(value)[:3],
)
def test_recover_finishes_a_killed_create_scale_up_and_scale_down(
    new_cluster: Callable[..., Stack], number: int, points: Round
) -> None:
    stack = new_cluster(f"kill{number}", controlPlanes="1", workers="1")
    print(f"create {kill_and_recover(stack, points.create)}")
    assert_consistent(stack, control_planes=1, workers=1)
    grow_and_shrink(stack, points.grow, points.shrink)
    stack.destroy()
    assert stack.cloud_objects() == {}
