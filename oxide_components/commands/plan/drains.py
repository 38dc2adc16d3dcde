"""Predicts for `oxide plan` what the drains will wait for, and which pods they disrupt."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import pods_to_move
from oxide_components.cluster.nodes.preview.announcement import Effect
from oxide_components.cluster.nodes.roster_props import RosterProps
from oxide_components.cluster.scheduling.forecast import Change, Placement, placement
from oxide_components.commands.output.streams import publishable
from oxide_components.common.facts.naming import ROLE_WORKER
from oxide_components.errors import listed

from .node_steps import OMITTED, NodeStep


def drain_obstacles(
    api: KubernetesApi, steps: Sequence[NodeStep], rosters: Sequence[RosterProps] = ()
) -> Iterator[str]:
    """Yield a message for each problem with the drains of one cluster's steps."""
    change = _change(steps, rosters)
    placements = [(step, _placement(api, step, change)) for step in steps if step.effect.takes_out]
    if not placements:
        return
    yield from _refused_removal(api, [step for step in steps if step.change == OMITTED], change)
    yield from _blocked_drains(api, placements)
    yield from _disrupted_pods(
        [pods for step, pods in placements if step.effect == Effect.REBOOTED]
    )


def _change(steps: Sequence[NodeStep], rosters: Sequence[RosterProps]) -> Change:
    created = {step.node for step in steps if step.effect == Effect.CREATED}
    return Change(
        coming=[
            place
            for roster in rosters
            for place in roster.new_places(node for node in roster.planned if node.name in created)
        ],
        leaving={step.node for step in steps if step.effect == Effect.DELETED},
    )


def _placement(api: KubernetesApi, step: NodeStep, change: Change) -> Placement:
    if step.effect == Effect.DRAINED:
        # A new NoExecute taint also evicts the pods that fit on no other node.
        return Placement()
    return placement(api, [step.node], change, comes_back=step.effect == Effect.REBOOTED)


def _refused_removal(
    api: KubernetesApi, omitted: Sequence[NodeStep], change: Change
) -> Iterator[str]:
    """Yield why the update may keep the nodes of a deleted pool. A deleted cluster keeps none."""
    if {step.role for step in omitted} != {ROLE_WORKER}:
        return
    pods = placement(api, [step.node for step in omitted], change)
    # Only the machine config shows whether a local path is on the node's own disk.
    pods = replace(pods, erased={}, erased_paths={})
    if reason := pods.never_reason() or pods.no_room_reason(api):
        yield f"The update stops at its end, unless its other changes make room: {publishable(reason)}"


def _blocked_drains(
    api: KubernetesApi, placements: Sequence[tuple[NodeStep, Placement]]
) -> Iterator[str]:
    """Try the evictions of each drain as a dry run, and yield a message for each rejection."""
    namespaces = _namespaces_that_can_block(api)
    # A node that is down is not drained, because its pods cannot terminate.
    ready_nodes = {node.name for node in api.list_nodes() if node.is_ready}
    nodes_by_reason = defaultdict[str, dict[str, None]](dict)
    for step, pods in placements:
        if not namespaces or step.node not in ready_nodes:
            continue
        unless = " (unless they tolerate the new taint)" if step.effect == Effect.DRAINED else ""
        comes_back = step.effect == Effect.REBOOTED
        for pod in pods_to_move(api, step.node, comes_back=comes_back, stays=pods.stays):
            namespace = pod["metadata"]["namespace"]
            if namespace not in namespaces:
                continue
            if reason := api.evict(namespace, pod["metadata"]["name"], is_trial=True):
                nodes_by_reason[f"{namespace}{unless}: {publishable(reason)}"][step.node] = None
    for reason, nodes in nodes_by_reason.items():
        yield f"The drain of {listed([*nodes])} will wait for pods in namespace {reason}"


def _namespaces_that_can_block(api: KubernetesApi) -> set[str]:
    """
    Return the namespaces whose PDBs can block a drain.

    Kubernetes rejects an eviction if a PDB is used up, or if two PDBs select the pod.
    """
    budgets = api.items("/apis/policy/v1/poddisruptionbudgets")
    counts = Counter(budget["metadata"]["namespace"] for budget in budgets)
    used_up = {
        budget["metadata"]["namespace"]
        for budget in budgets
        if not budget.get("status", {}).get("disruptionsAllowed")
    }
    return used_up | {namespace for namespace, count in counts.items() if count > 1}


def _disrupted_pods(reboots: Sequence[Placement]) -> Iterator[str]:
    verdicts = [verdict for pods in reboots for verdict in pods.verdicts]
    if down := [
        publishable(str(verdict)) for verdict in verdicts if verdict.stays or verdict.needs
    ]:
        yield f"Down while their node restarts, because no other node can run them: {listed(down)}"
    if lost := [pod for pods in reboots for pod in pods.lone_pods]:
        yield f"Lost when their node restarts, because they have no controller: {listed(lost)}"
