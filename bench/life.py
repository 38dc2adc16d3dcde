"""Measures one cluster's lifecycle: creation, an `up` without changes, and deletion."""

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
from oxide_components.common.facts import versions
from tests.lab.helpers import node_events
from tests.lab.helpers.released_state import remove_declared_defaults, use_release
from tests.lab.helpers.stacks import PREVIOUS_TALOS, Stack, make_stack

CLUSTER = "bench"
"""The name of every cluster, so that name lengths do not affect the comparison."""

_CONTROL_PLANES = 3
"""Number of control planes. A cluster with no more nodes than this has only one."""
_REPEATS = 5
"""Single runs of an `up` without changes differ by a tenth or more."""
_VERSIONS = {
    "talosVersion": PREVIOUS_TALOS,
    "kubernetesVersion": versions.DEFAULT_KUBERNETES_VERSION,
    "cilium__version": versions.DEFAULT_CILIUM_VERSION,
}
"""
The same versions for every program. The last release does not know the default Talos, and without
a snapshot of its version it would reinstall and reboot every node.
"""
_IGNORED_TYPES = ("pulumi:", "oxide:", "talos:machine/bootstrap:")
"""Types that are not compared: Pulumi's and Oxide's own, and the call that Oxide makes itself."""


@dataclass(frozen=True)
class Cost:
    """The time and requests that one Pulumi command used."""

    wall: float
    """Elapsed seconds."""
    cpu: float
    """CPU seconds of the engine, its plugins and their children, excluding the cluster."""
    requests: Counter[str]
    """Number of Hetzner requests by method and path."""


@dataclass(frozen=True)
class Life:
    """One cluster from its first `up` to its `destroy`."""

    ready: float
    """Seconds from the start of the first `up` until the last node was Ready."""
    serving: float
    """
    Seconds until the last control plane served the API. They join etcd one at a time, with pauses.
    """
    created: Cost
    unchanged: Cost
    """The median of several `up` commands that find nothing to do."""
    destroyed: Cost
    raw: Counter[str]
    """Number of provider resources by type."""
    reboots: int
    """Number of node reboots during the first `up`."""


def oxide(project: Path) -> None:
    """Use the template's program. Like the template, the project does not declare every setting."""
    remove_declared_defaults(project)


def flat(project: Path) -> None:
    """Use the flat program, which declares the same provider resources without Oxide."""
    shutil.copy(Path(__file__).with_name("flat.py"), project / "__main__.py")


def measure_lifecycle(
    lab: Lab, directory: Path, program: Callable[[Path], None], nodes: int, *options: str
) -> Life:
    """
    Create a cluster, run `up` again and destroy it.

    Args:
        lab: A lab without another cluster of the same name.
        directory: The directory in which the project is created.
        program: `oxide`, `flat` or `use_release`. It puts the program into the project.
        nodes: Number of nodes.
        options: Flags for `pulumi up` and `pulumi destroy`.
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
        # Upgrading a hundred nodes one at a time would take half a day.
        rollout__maxUnavailable="3",
        **_VERSIONS,
    )
    program(project)
    before = node_events.last_order(lab)
    begin = datetime.now(UTC)
    created = _cost(stack, "up", "--yes", *options)
    ready, serving = (
        (_last_event_time(lab, before, count, detail) - begin).total_seconds()
        for count, detail in ((nodes, "Ready is True"), (control_planes, "kube-apiserver is ready"))
    )
    raw = Counter(
        row["type"] for row in stack.resources() if not row["type"].startswith(_IGNORED_TYPES)
    )
    reboots = [event for event in node_events.of_lab(lab, before) if event.kind == "reboot-begin"]
    repeats = [_cost(stack, "up", "--yes", *options) for _ in range(_REPEATS)]
    unchanged = sorted(repeats, key=lambda cost: cost.wall)[_REPEATS // 2]
    destroyed = _cost(stack, "destroy", "--yes", *options)
    return Life(ready, serving, created, unchanged, destroyed, raw, len(reboots))


def require_same(first: Life, second: Life) -> None:
    """Raise an error if two programs did different work."""
    if first.reboots != second.reboots:
        raise RuntimeError(f"the numbers of reboots differ: {first.reboots} and {second.reboots}")
    if first.raw != second.raw:
        raise RuntimeError(
            f"the provider resources differ: {first.raw - second.raw} {second.raw - first.raw}"
        )


def _cost(stack: Stack, *command: str) -> Cost:
    """Run and measure a Pulumi command that must succeed."""
    api.reset_request_counts(stack.lab)
    begin = time.monotonic()
    cpu = _child_cpu_seconds()
    stack.ok(*command)
    wall = time.monotonic() - begin
    cpu = _child_cpu_seconds() - cpu
    summary = api.call(stack.lab, "GET", "/_lab/requests")
    if "429" in summary["statuses"]:
        raise RuntimeError(f"exceeded Hetzner's rate limit: {summary['statuses']}")
    return Cost(wall, cpu, Counter(summary["requests"]))


def _child_cpu_seconds() -> float:
    """
    Return the CPU seconds of all finished commands and their children, not of the lab's daemons.
    """
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def _last_event_time(lab: Lab, after: int, nodes: int, detail: str) -> datetime:
    """Wait until enough nodes have reported an event, and return the time of the last report."""
    deadline = time.monotonic() + 120
    while True:
        event_times = {
            event.node: event.time
            for event in node_events.of_lab(lab, after)
            if detail in event.detail
        }
        if len(event_times) == nodes:
            return max(event_times.values())
        if time.monotonic() > deadline:
            raise RuntimeError(f"only {sorted(event_times)} of {nodes} nodes: {detail}")
        time.sleep(1)


__all__ = [
    "CLUSTER",
    "Cost",
    "Life",
    "flat",
    "measure_lifecycle",
    "oxide",
    "require_same",
    "use_release",
]
