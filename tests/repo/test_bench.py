"""A benchmark compares only programs that did the same work."""

from collections import Counter
from dataclasses import replace

import pytest

from bench.life import Cost, Life, require_same

COST = Cost(1.0, 1.0, Counter())
LIFE = Life(1.0, 1.0, COST, COST, COST, raw=Counter(server=5), reboots=0)


@pytest.mark.parametrize(
    ("other", "error"),
    [({"reboots": 5}, "reboots differ: 0 and 5"), ({"raw": Counter(server=4)}, "resources differ")],
)
def test_a_benchmark_rejects_runs_with_different_reboots_or_resources(other, error):
    require_same(LIFE, replace(LIFE, ready=2.0))
    with pytest.raises(RuntimeError, match=error):
        require_same(LIFE, replace(LIFE, **other))
