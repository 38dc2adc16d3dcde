"""The requests of `status`, `diagnose` and `reconnect` grow no faster than the cluster."""

import pytest

from tests.support.fakes.commands.large_cluster import large_cluster

COMMANDS = {
    ("status", "--timeout=60"): 0,
    ("diagnose",): 1,
    ("reconnect", "--yes"): 0,
}
"""With their exit codes."""


def _counts(factor):
    counts = {}
    with large_cluster(factor) as cluster:
        for arguments, code in COMMANDS.items():
            cluster.counts.clear()
            before = sum(cluster.demo.requests().values())
            assert cluster.run(*arguments)[0] == code
            cluster.counts["Hetzner's requests"] = sum(cluster.demo.requests().values()) - before
            counts |= {(arguments[0], name): count for name, count in cluster.counts.items()}
    return counts


@pytest.mark.parametrize("factor", [3, pytest.param(10, marks=pytest.mark.slow)])
def test_requests_and_listed_objects_grow_linearly(factor):
    usual, large = _counts(1), _counts(factor)

    ratios = {name: large[name] / count for name, count in usual.items()}

    assert {name: ratio for name, ratio in ratios.items() if ratio > 1.2 * factor} == {}
