"""
`oxide plan` announces what the update does, for drawn sequences of ordinary edits.

`pytest -s` prints each edit. The sequences are drawn from the seed of the soak.
"""

from collections.abc import Callable
from itertools import islice
from random import Random

import pytest

from lab import vpn
from tests.lab.helpers.drawn_edits import Design, drawn_updates
from tests.lab.helpers.plan_comparison import update_as_planned
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.lab.helpers.written_designs import write_design
from tests.support.soak import SEED, only_in_soak

pytestmark = only_in_soak

SEEDS = range(SEED, SEED + 3)
UPDATES = 17


@pytest.mark.parametrize("form", ["cluster", "composed"])
@pytest.mark.parametrize("seed", SEEDS)
def test_the_update_does_what_the_plan_has_announced(
    new_stack: Callable[..., Stack], form: str, seed: int, request: pytest.FixtureRequest
) -> None:
    stack = new_stack(f"drawn-{form}-{seed % 100}")
    request.addfinalizer(stack.discard)
    request.addfinalizer(lambda: vpn.disconnect(stack.lab))
    first = Design(is_composed=form == "composed")
    random = Random(f"{form} {seed}")  # noqa: S311
    drawn = islice(drawn_updates(first, random), UPDATES)

    differences = []
    for design, edits in [(first, ["a new cluster"]), *drawn]:
        print(f"{stack.name}: {'; '.join(edits)}", flush=True)
        write_design(stack, design)
        found = update_as_planned(stack)
        vpn.connect(stack.lab, stack.name)
        print("".join(f"  {text}\n" for text in found), end="", flush=True)
        differences += [(edits, text) for text in found]

    assert differences == []
    assert TRACEBACK not in stack.log
