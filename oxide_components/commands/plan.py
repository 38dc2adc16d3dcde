"""`oxide plan`: what the next `pulumi up` does, for people, for a pull request and for machines."""

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from functools import cache
from itertools import groupby
from typing import Any, Final

from oxide_components.cluster.identity import ClusterIdentity, IdentityProps
from oxide_components.errors import OxideError, listed
from oxide_components.facts.versions import KUBERNETES_ENDS, parse
from oxide_components.hetzner.deletion import Deletion
from oxide_components.hetzner.server_types import ServerTypes
from oxide_components.hetzner.talos_image import TalosImage
from oxide_components.kubernetes.api import LOOK_UP_TIMEOUT, KubernetesApi
from oxide_components.kubernetes.drain import pods_to_move
from oxide_components.kubernetes.places import placement
from oxide_components.nodes.api_gate import ApiGate
from oxide_components.nodes.bootstrap import Bootstrap
from oxide_components.rollout.announcement import Effect
from oxide_components.rollout.node import Node
from oxide_components.rollout.node_config import NodeConfig
from oxide_components.rollout.node_props import NodeProps
from oxide_components.rollout.repairs import Repairs
from oxide_components.settings.cost import Span

from .markdown import code_block, inline, table
from .node_steps import READERS, NodeStep, node_steps
from .other_changes import other_changes
from .preview import Preview, Step, next_run
from .recorded_cluster import recorded_clusters
from .stack import PulumiCli, PulumiError, apis_of, exported, for_stack
from .survey import PATIENT, Survey, Topic
from .terminal import columns, spans

UNCHANGED, REFUSED, CHANGED = 0, 1, 2
"""Exit codes, those of `terraform plan -detailed-exitcode`."""

_COMPANIONS: Final = {one.type_token for one in (Deletion, NodeConfig, Repairs, ServerTypes)}
"""Resources that only accompany the change of a node or a server."""

_IMAGE_MINUTES: Final = 2
"""What a new image takes, before anything that needs it."""
_BIRTH_MINUTES: Final = 6
"""What a new cluster takes besides: etcd, Kubernetes, Cilium."""


@dataclass(frozen=True)
class Plan:
    """What the next `pulumi up` does."""

    refused: Sequence[str]
    """Why it changes nothing. Then there is nothing else to tell."""
    has_changes: bool = False
    nodes: Sequence[NodeStep] = ()
    minutes: int = 0
    """What the nodes take, an estimate."""
    obstacles: Sequence[str] = ()
    """What can hold it up."""
    others: Sequence[str] = ()
    """Changes beside the nodes."""
    monthly_price: Sequence[float | None] = ()
    """The cost now, and the lowest after the update: list prices without VAT. None if unknown."""
    highest_monthly_price: float | None = None
    """The cost after the update with the dearest fall-back types and full autoscaled pools."""
    currency: str = ""
    versions: Sequence[str] = ()
    """What each cluster is set to, and until when Kubernetes gets security fixes."""
    notes: Sequence[str] = ()
    unknown: Sequence[str] = ()
    """What a refresh could not compare. It may have changed."""


def plan_of(preview: Preview) -> Plan:
    """What a preview comes to."""
    if preview.refusals:
        return Plan(preview.refusals)
    changed = {urn: step for urn, step in preview.steps.items() if _is_change(step)}
    nodes = [step.both(NodeProps) for step in preview.of(Node.type_token)]
    steps = node_steps(preview)
    minutes = max((one.ends for one in steps), default=0)
    if any(step.op != "same" for step in preview.of(TalosImage.type_token)):
        minutes += _IMAGE_MINUTES
    if not any(old for old, _ in nodes):
        minutes += _BIRTH_MINUTES
    costs = [facts["cost"] for facts in preview.facts.values() if "cost" in facts]
    now, lowest, highest = _amounts(preview, costs, nodes)
    return Plan(
        refused=(),
        has_changes=bool(changed),
        nodes=steps,
        minutes=round(minutes),
        others=other_changes(changed),
        monthly_price=[now, lowest] if nodes else [],
        highest_monthly_price=highest,
        currency=", ".join(dict.fromkeys(one["currency"] for one in costs if one)),
        versions=list(_versions(preview)),
        notes=list(dict.fromkeys(_notes(preview, steps))),
    )


def _is_change(step: Step) -> bool:
    """The gate and the bootstrap also update when they choose another control plane to talk to."""
    if step.op == "update" and step.kind in (ApiGate.type_token, Bootstrap.type_token):
        return bool(step.wanted.get("restore_from"))
    return step.op != "same" and step.kind not in _COMPANIONS


def _notes(preview: Preview, steps: Sequence[NodeStep]) -> Iterator[str]:
    """What the preview says, except for what the rows of the nodes tell."""
    in_rows = " ".join(one.change for one in steps)
    for urn, text in preview.said:
        is_of_node = urn in preview.steps and preview.steps[urn].kind in READERS
        if not is_of_node or (text in preview.warnings and text not in in_rows):
            yield " ".join(text.split())


def _amounts(
    preview: Preview,
    costs: Sequence[Mapping[str, Any] | None],
    nodes: Sequence[tuple[NodeProps | None, NodeProps | None]],
) -> Sequence[float | None]:
    """The cost now, and the lowest and the highest after the update, of all clusters."""
    known = [one for one in costs if one]
    if len(known) < len(costs):
        return None, None, None
    prices = {k: v for facts in preview.facts.values() for k, v in facts.get("prices", {}).items()}
    counted = {name for one in known for name in one["nodes"]}

    def extra(node: NodeProps | None) -> float:
        """The settings know nothing of removed pools, and of a `WorkerPool` in the program."""
        if node is None or node.node_name in counted:
            return 0
        server = preview.steps[node.server_urn]
        return float(prices[f"{node.server_type} {(server.wanted or server.recorded)['location']}"])

    try:
        rows = [(extra(old), extra(new), extra(new)) for old, new in nodes]
    except KeyError:
        return None, None, None
    columns = zip((0, 0, 0), *rows, *(one["amounts"] for one in known), strict=True)
    return [round(sum(column), 2) for column in columns]


def _cost(plan: Plan) -> str:
    (now, lowest), highest = plan.monthly_price, plan.highest_monthly_price
    if now is None or lowest is None or highest is None:
        return "Monthly cost: unknown"
    change = " -> ".join(dict.fromkeys([f"{now:.2f}", str(Span(lowest, highest))]))
    amount = f"{change} {plan.currency}".rstrip()
    return f"Monthly cost: {amount} (Hetzner's list prices, without VAT)"


def _versions(preview: Preview) -> Iterator[str]:
    for step in preview.of(ClusterIdentity.type_token):
        _, news = step.both(IdentityProps)
        if news and (version := parse(news.kubernetes_version)):
            end = KUBERNETES_ENDS.get(version.series)
            until = f" (security fixes until {end.day} {end:%b %Y})" if end else ""
            system = f"Talos {news.talos_version}, Cilium {news.cilium_version}"
            yield f"{news.cluster_name} is set to {system}, Kubernetes {version}{until}"


def as_text(plan: Plan, *, markdown: bool, width: int | None = None) -> str:
    """The plan for people. Markdown has lines of any length."""
    bold = "**" if markdown else ""
    if plan.refused:
        title = f"{bold}`pulumi up` is refused and changes nothing{bold}"
        return "\n".join([title, "", *(code_block(plan.refused) if markdown else plan.refused)])
    fates = {effect: {one.node for one in plan.nodes if one.effect == effect} for effect in Effect}
    counts = [f"{len(nodes)} {effect}" for effect, nodes in fates.items() if nodes]
    summary = ", ".join([*counts, *["drift unknown"] * bool(plan.unknown)]) or "no changes"
    lines = [f"{bold}Nodes: {summary}{bold}", ""]
    items = [f"Not compared (see `oxide diagnose`): {one}" for one in plan.unknown]
    if plan.nodes:
        rows = list(_rows(plan.nodes))
        lines += [*(table(rows) if markdown else columns(rows, width)), ""]
        items.append(f"Takes about {max(plan.minutes, 1)} min, more if pods are slow to end")
    items += plan.obstacles
    if plan.others:
        items.append(f"Other changes: {listed(plan.others, 8)}")
    elif plan.has_changes and not plan.nodes:
        items.append("The update only records changed settings in the state")
    if plan.monthly_price:
        items.append(_cost(plan))
    items += [*plan.versions, *plan.notes]
    return "\n".join([*lines, *(f"- {inline(one) if markdown else one}" for one in items)])


def _rows(steps: Sequence[NodeStep]) -> Iterator[Sequence[str]]:
    yield "node", "change", "effect", "after", "etcd votes"
    # Nodes that stay in service share a row.
    for _, found in groupby(steps, lambda one: (one.change, one.effect.takes_out and one.node)):
        group = list(found)
        one, names = group[0], listed(spans(each.node for each in group), 8)
        yield names, one.change, one.effect, listed(spans(one.after), 8), one.etcd


def plan(
    pulumi: PulumiCli, *, markdown: bool, as_json: bool, detailed: bool, refresh: bool = False
) -> int:
    """Print the plan. Returns 1 if it is refused or incomplete, and with `detailed` 2 for changes."""
    found = _refreshed(pulumi) if refresh else plan_of(next_run(pulumi))
    if found.has_changes or not (found.refused or found.unknown):
        found = replace(found, obstacles=[*_obstacles(pulumi, found.nodes)])
    print(json.dumps(asdict(found), indent=2) if as_json else as_text(found, markdown=markdown))
    if found.refused or found.unknown:
        return REFUSED
    return CHANGED if detailed and found.has_changes else UNCHANGED


def _refreshed(pulumi: PulumiCli) -> Plan:
    """A refresh takes a silent node for unchanged, so a survey tells what it cannot have seen."""
    unknown, can_refresh = [], True
    for cluster in recorded_clusters(pulumi):
        survey = Survey(cluster, PATIENT)
        gaps = (
            one for one in survey.unknown if one in (Topic.SERVERS, Topic.DRIFT, Topic.COMPONENTS)
        )
        unknown += [f"{cluster.name}: {one}: {survey.unknown[one]}" for one in gaps]
        # Without the API, the Kubernetes provider fails after a long wait.
        can_refresh &= not all(survey.api_errors.values())
    found = plan_of(next_run(pulumi, refresh=True)) if can_refresh else Plan(refused=())
    return replace(found, unknown=unknown)


def _obstacles(pulumi: PulumiCli, steps: Sequence[NodeStep]) -> Iterator[str]:
    """What can hold up these steps and no preview tells: another run, budgets, and pods that no other node takes."""
    try:
        state = exported(pulumi, "--show-secrets")
    except PulumiError as error:
        yield f"Other runs, budgets and pods are not checked: {error}"
        return
    begun = state.get("deployment", {}).get("pending_operations") or ()
    if names := [one["resource"]["urn"].rpartition("::")[2] for one in begun]:
        fix = for_stack("wait for it, or finish it with `oxide recover`", pulumi.stack)
        yield f"Another run is changing {listed(names)}, or was killed: {fix}"
    for name, api in apis_of(state, LOOK_UP_TIMEOUT):
        # The same lists count for each node.
        api.items = cache(api.items)  # type: ignore[method-assign]
        drained = [one for one in steps if one.cluster == name and one.effect.takes_out]
        comes_back = {one.node: one.effect == Effect.REBOOTED for one in drained}
        try:
            yield from _blocked_drains(api, comes_back)
            yield from _homeless(api, [node for node in comes_back if comes_back[node]])
        except OxideError as error:
            yield f"Budgets and pods are not checked, because {name} does not answer: {error}"


def _blocked_drains(api: KubernetesApi, comes_back: Mapping[str, bool]) -> Iterator[str]:
    """Budgets that let no pod go now, and the nodes whose drain waits for them. They go, or only restart."""
    budgets = api.items("/apis/policy/v1/poddisruptionbudgets") if comes_back else ()
    used_up = [one for one in budgets if not one.get("status", {}).get("disruptionsAllowed")]
    strict = {one["metadata"]["namespace"] for one in used_up}
    blocked = defaultdict[str, dict[str, None]](dict)
    for node in comes_back if strict else ():
        for pod in pods_to_move(api, node, comes_back=comes_back[node]):
            namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
            if namespace in strict and (why := api.evict(namespace, name, is_trial=True)):
                blocked[f"{namespace}: {why}"][node] = None
    for why, waiting in blocked.items():
        yield f"The drain of {listed([*waiting])} will wait for pods of {why}"


def _homeless(api: KubernetesApi, nodes: Iterable[str]) -> Iterator[str]:
    """Pods that are down until their node is back, and those that end with its restart."""
    found = [placement(api, {node}, comes_back=True) for node in nodes]
    if pods := [str(pod) for one in found for pod in one.verdicts if pod.stays or pod.needs]:
        yield f"Down while their node restarts, because no other takes them: {listed(pods)}"
    if lone := [pod for one in found for pod in one.lone_pods]:
        yield f"Ended by the restart of their node, because they have no controller: {listed(lone)}"
