"""Reports for `oxide plan` what the drains will wait for, and which pods they disrupt."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import pods_to_move
from oxide_components.clients.kubernetes.kinds import PodDisruptionBudget
from oxide_components.cluster.nodes.preview.announcement import DrainFacts, Effect
from oxide_components.cluster.nodes.roster_props import RosterProps
from oxide_components.cluster.scheduling import advice
from oxide_components.cluster.scheduling.forecast import Change, Forecast, Removal
from oxide_components.cluster.scheduling.room import removal_shortage
from oxide_components.commands.output.streams import publishable
from oxide_components.common.facts.naming import ROLE_WORKER
from oxide_components.errors import listed

from .node_steps import OMITTED, NodeStep


def drain_obstacles(
    api: KubernetesApi, steps: Sequence[NodeStep], rosters: Sequence[RosterProps] = ()
) -> Iterator[str]:
    """Yield a message for each problem with the drains of one cluster's steps."""
    if not (drains := [step for step in steps if step.effect.takes_out]):
        return
    forecast = Forecast(api, _change_of(steps, rosters), looks_once=True)
    # A deleted cluster keeps no nodes.
    omitted = [step for step in drains if step.change == OMITTED]
    if {step.role for step in omitted} == {ROLE_WORKER}:
        yield from _refusal(api, forecast.removal([step.node for step in omitted]))
    ready_nodes = {node.name for node in api.list_nodes() if node.is_ready}
    facts = [
        (step, step.drain or _unpreviewed(forecast, step))
        for step in drains
        if step.drain or step.node in ready_nodes
    ]
    # A node that is down is not drained, because its pods cannot terminate.
    drained = [(step, drain) for step, drain in facts if step.node in ready_nodes]
    yield from _blocked_drains(api, drained)
    reboots = [drain for step, drain in facts if step.effect == Effect.REBOOTED]
    if down := listed([publishable(pod) for drain in reboots for pod in drain.interrupted]):
        yield f"Down while their node restarts, because no other node can run them: {down}"
    if lost := listed([*drain.lost for drain in reboots]):
        yield f"Lost when their node restarts, because they have no controller: {lost}"


def _change_of(steps: Sequence[NodeStep], rosters: Sequence[RosterProps]) -> Change:
    created = {step.node for step in steps if step.effect == Effect.CREATED}
    coming = [
        *roster.new_places(node for node in roster.planned if node.name in created)
        for roster in rosters
    ]
    leaving = {step.node for step in steps if step.effect == Effect.DELETED}
    return Change(coming=coming, leaving=leaving)


def _unpreviewed(forecast: Forecast, step: NodeStep) -> DrainFacts:
    """Pulumi previews no omitted pool, and no drain while the new kubeconfig is unknown."""
    if step.effect == Effect.DELETED:
        return DrainFacts.of(forecast.removal([step.node]))
    return DrainFacts.of(forecast.restart(step.node))


def _refusal(api: KubernetesApi, removal: Removal) -> Iterator[str]:
    """Leave out local data: only the machine config shows whether it is on the node's own disk."""
    reason = advice.homeless_reason(removal) or advice.no_room_reason(
        removal, removal_shortage(api, removal)
    )
    if reason:
        yield f"The update stops at its end, unless its other changes make room: {publishable(reason)}"


def _blocked_drains(
    api: KubernetesApi, steps: Sequence[tuple[NodeStep, DrainFacts]]
) -> Iterator[str]:
    """Try the evictions of each drain as a dry run, and yield a message for each rejection."""
    if not (namespaces := _namespaces_that_can_block(api)):
        return
    nodes_by_reason = defaultdict[str, dict[str, None]](dict)
    for step, drain in steps:
        is_tainted = step.effect == Effect.DRAINED
        unless = " (unless they tolerate the new taint)" if is_tainted else ""
        # A new NoExecute taint also evicts the pods that fit on no other node.
        staying = () if is_tainted else drain.staying
        for pod in pods_to_move(api, step.node, comes_back=step.effect == Effect.REBOOTED):
            if pod.namespace not in namespaces or pod.qualified_name in staying:
                continue
            if reason := api.evict(pod.namespace, pod.name, is_trial=True):
                nodes_by_reason[f"{pod.namespace}{unless}: {publishable(reason)}"][step.node] = None
    for reason, nodes in nodes_by_reason.items():
        yield f"The drain of {listed([*nodes])} will wait for pods in namespace {reason}"


def _namespaces_that_can_block(api: KubernetesApi) -> set[str]:
    """
    Return the namespaces whose PDBs can block a drain.

    Kubernetes rejects an eviction if a PDB is used up, or if two PDBs select the pod.
    """
    budgets = api.all(PodDisruptionBudget)
    counts = Counter(budget.namespace for budget in budgets)
    used_up = {budget.namespace for budget in budgets if not budget.allowed_disruptions}
    return used_up | {namespace for namespace, count in counts.items() if count > 1}
