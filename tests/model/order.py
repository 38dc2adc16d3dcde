"""
Checks that dependencies enforce the order of node changes, since the engine runs the rest in
parallel.
"""

import itertools
from collections.abc import Collection, Sequence

from .desired_settings import CLUSTER
from .program import OXIDE_PREFIX, Goal

CHANGES = {
    "config applied": "Node",
    "reboot": "Node",
    "shut down": "Node",
    "upgrade": "Node",
}
"""The actions that briefly take something out of service, and the resource that performs each."""


def unordered_nodes(
    goals: Sequence[Goal], actions: Collection[tuple[str, str]], workers_at_once: int
) -> str | None:
    """
    Names of nodes that could have been changed concurrently but must not be.

    A control plane must change alone. At most `workers_at_once` workers may change at a time.
    """
    urns = {(goal.type, goal.name): goal.urn for goal in goals}
    ancestors = _ancestors(goals)
    changed: dict[str, str] = {}
    for name, action in actions:
        if action not in CHANGES:
            continue
        kind = CHANGES[action]
        urn = urns.get((f"{OXIDE_PREFIX}{kind}", name.replace(CLUSTER, "cluster", 1)))
        # Workers serve no API, so a config change without a reboot causes no downtime.
        if urn is not None and (action != "config applied" or _is_control_plane(name)):
            changed[urn] = name
    concurrent_pairs = {
        frozenset((a, b))
        for a, b in itertools.combinations(changed, 2)
        if a not in ancestors[b] and b not in ancestors[a]
    }
    for a, b in concurrent_pairs:
        if _is_control_plane(changed[a]) or _is_control_plane(changed[b]):
            return f"{changed[a]} and {changed[b]}"
    workers = sorted({urn for pair in concurrent_pairs for urn in pair})
    for group in itertools.combinations(workers, workers_at_once + 1):
        if all(frozenset(pair) in concurrent_pairs for pair in itertools.combinations(group, 2)):
            return " and ".join(changed[urn] for urn in group)
    return None


def _ancestors(goals: Sequence[Goal]) -> dict[str, set[str]]:
    ancestors: dict[str, set[str]] = {}
    for goal in goals:
        ancestors[goal.urn] = set(goal.dependencies).union(
            *(ancestors[d] for d in goal.dependencies)
        )
    return ancestors


def _is_control_plane(name: str) -> bool:
    return name.startswith(f"{CLUSTER}-cp-")
