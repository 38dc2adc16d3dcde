"""Compares wall time and Hetzner requests of a large cluster's creation with the flat program."""

import os
from pathlib import Path

from .life import Life, flat, measure_lifecycle, oxide, require_same
from .slow_lab import describe_delays, slow_lab

NODES = 100
"""Number of nodes: the most that a Hetzner network allows. BENCH_NODES overrides it."""

WALL_LIMIT = 1.25
"""Target for the maximum ratio of wall times of an `up`."""

REQUEST_LIMIT = 1.2
"""Target for the maximum ratio of requests of an `up`."""

BUDGET = 3600
"""Hetzner's rate limit, in requests per project and hour."""

_LOOK_UPS = {
    f"GET /{kind}"
    for kind in ("images", "locations", "server_types", "load_balancer_types", "servers")
} | {"GET /ssh_keys/{id}"}


def measure(directory: Path) -> str:
    """
    Create the cluster with Oxide, then with the flat program, each in an empty project of one lab.

    Oxide runs first, so warm caches favor the baseline. The flat program ends when Helm is done.
    Oxide also waits until every node is Ready.
    """
    nodes = int(os.environ.get("BENCH_NODES", NODES))
    with slow_lab(directory) as lab:
        projects = directory / "projects"
        projects.mkdir()
        oxide_run, flat_run = (
            measure_lifecycle(lab, projects, program, nodes, "--skip-preview")
            for program in (oxide, flat)
        )
    return report(nodes, oxide_run, flat_run)


def report(nodes: int, oxide_run: Life, flat_run: Life) -> str:
    """Ratios, and whether they are within their limits."""
    require_same(oxide_run, flat_run)
    up = oxide_run.created
    flat_up = flat_run.created
    unchanged_up = oxide_run.unchanged
    wall = up.wall / flat_up.wall
    requests = up.requests.total() / flat_up.requests.total()
    kinds = ", ".join(f"{count} {kind}" for kind, count in sorted(unchanged_up.requests.items()))
    only = "only look-ups" if _LOOK_UPS.issuperset(unchanged_up.requests) else "MORE THAN LOOK-UPS"
    hour = sum(cost.requests.total() for cost in (up, unchanged_up, oxide_run.destroyed))
    return "\n  ".join(
        [
            f"{nodes} nodes, {describe_delays()}",
            f"up {up.wall:.0f} s, flat program {flat_up.wall:.0f} s: {wall:.2f} x, {_verdict(wall, WALL_LIMIT)} {WALL_LIMIT} x",
            f"{up.requests.total()} requests, flat program {flat_up.requests.total()}: {requests:.2f} x, "
            f"{_verdict(requests, REQUEST_LIMIT)} {REQUEST_LIMIT} x",
            f"unchanged up {unchanged_up.wall:.0f} s, {only}: {kinds}",
            f"up, unchanged up and destroy within one hour: {hour} requests, {_verdict(hour, BUDGET)} {BUDGET}",
        ]
    )


def _verdict(measured: float, limit: float) -> str:
    return "within" if measured <= limit else "ABOVE"
