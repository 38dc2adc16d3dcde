"""The life of one cluster and what it costs: created, left as it is, destroyed."""

import resource
import shutil
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from lab import api
from lab.instance import Lab
from tests.lab import node_events
from tests.lab.released_state import use_release
from tests.lab.stacks import Stack, make_stack

CLUSTER = "bench"
"""Name of every cluster: objects with the same names cost the same."""

_CONTROL_PLANES = 3
"""Control planes of a cluster that has workers beside them; a smaller one has a single control plane."""
_OWN = ("pulumi:", "oxide:", "talos:machine/bootstrap:")
"""Types that are not compared: the engine's own, Oxide's components and life cycle, and the call that Oxide makes by itself."""


@dataclass(frozen=True)
class Cost:
    """What one command of Pulumi takes."""

    wall: float
    """Seconds until it ends."""
    cpu: float
    """Processor seconds of the engine, its plugins and all that they start; the cluster's own are not in it."""
    requests: Counter[str]
    """What Hetzner was asked, by method and path."""


@dataclass(frozen=True)
class Life:
    """One cluster from its first `up` to its `destroy`."""

    ready: float
    """Seconds from the start of the first `up` until the last node was Ready."""
    serving: float
    """The same until the last control plane served the API: they join etcd one after another, with pauses."""
    created: Cost
    unchanged: Cost
    """A second `up`, which finds nothing to do."""
    destroyed: Cost
    raw: Counter[str]
    """Raw resources by type."""


def oxide(_project: Path) -> None:
    """The program of this checkout, as it is."""


def flat(project: Path) -> None:
    """The same raw resources without Oxide."""
    shutil.copy(Path(__file__).with_name("flat.py"), project / "__main__.py")


def live(
    lab: Lab, directory: Path, program: Callable[[Path], None], nodes: int, *options: str
) -> Life:
    """
    Create a cluster, run `up` again and destroy it.

    Args:
        lab: Has no other cluster of that name.
        directory: Gets the project.
        program: `oxide`, `flat` or `use_release`: puts the program into the project.
        nodes: Number of nodes.
        options: Of `pulumi up` and `pulumi destroy`.
    """
    name = f"{program.__name__.replace('_', '-')}-{len(list(directory.iterdir()))}"
    project = directory / name
    project.mkdir()
    control_planes = _CONTROL_PLANES if nodes > _CONTROL_PLANES else 1
    stack = make_stack(
        lab,
        project,
        name,
        clusterName=CLUSTER,
        controlPlanes=str(control_planes),
        workers=str(nodes - control_planes),
        podCidr="10.0.128.0/17",
        # With one at a time, an upgrade of a hundred would take half a day.
        rollout__maxUnavailable="3",
    )
    program(project)
    before, begin = node_events.last_order(lab), datetime.now(UTC)
    created = _cost(stack, "up", "--yes", *options)
    ready, serving = (
        (_last(lab, before, count, said) - begin).total_seconds()
        for count, said in ((nodes, "Ready is True"), (control_planes, "kube-apiserver is ready"))
    )
    raw = Counter(one["type"] for one in stack.resources() if not one["type"].startswith(_OWN))
    unchanged = _cost(stack, "up", "--yes", *options)
    return Life(ready, serving, created, unchanged, _cost(stack, "destroy", "--yes", *options), raw)


def require_same(one: Life, other: Life) -> None:
    """Raise where two programs have not made the same raw resources."""
    if one.raw != other.raw:
        raise RuntimeError(
            f"the provider resources differ: {one.raw - other.raw} {other.raw - one.raw}"
        )


def _cost(stack: Stack, *command: str) -> Cost:
    """Run a command of Pulumi that must succeed."""
    api.forget_requests(stack.lab)
    begin, cpu = time.monotonic(), _children()
    stack.ok(*command)
    wall, cpu = time.monotonic() - begin, _children() - cpu
    summary = api.call(stack.lab, "GET", "/_lab/requests")
    if "429" in summary["statuses"]:
        raise RuntimeError(f"exceeded Hetzner's rate limit: {summary['statuses']}")
    return Cost(wall, cpu, Counter(summary["requests"]))


def _children() -> float:
    """Processor seconds of all commands that have ended, with what they had started. The lab's daemons run on."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def _last(lab: Lab, after: int, nodes: int, said: str) -> datetime:
    """When the last of so many nodes said this; waits for those that have not."""
    deadline = time.monotonic() + 120
    while True:
        seen = {
            event.node: event.time
            for event in node_events.of_lab(lab, after)
            if said in event.detail
        }
        if len(seen) == nodes:
            return max(seen.values())
        if time.monotonic() > deadline:
            raise RuntimeError(f"only {sorted(seen)} of {nodes} nodes: {said}")
        time.sleep(1)


__all__ = ["CLUSTER", "Cost", "Life", "flat", "live", "oxide", "require_same", "use_release"]
