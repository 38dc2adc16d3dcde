"""`oxide plan`: summarize the next `pulumi up` as text, Markdown or JSON."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from itertools import groupby
from typing import Any, Final

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.cluster.identity.props import IdentityProps
from oxide_components.cluster.nodes.node_props import NodeProps
from oxide_components.cluster.nodes.preview.announcement import Effect
from oxide_components.cluster.nodes.roster_props import RosterProps
from oxide_components.cluster.state.clusters import apis_of
from oxide_components.cluster.state.preview import Preview, Step
from oxide_components.cluster.state.records import OxideRecord, ServerRecord
from oxide_components.cluster.state.resource_types import ResourceType
from oxide_components.cluster.state.state import State
from oxide_components.commands.advice import for_stack
from oxide_components.commands.output.streams import print_json, print_unfiltered, publishable
from oxide_components.commands.report_blocks import Block, Line, Styled, Table, Tone
from oxide_components.commands.state.recorded_cluster import recorded_clusters
from oxide_components.commands.state.stack import PulumiCli, initial_state
from oxide_components.commands.survey.cluster import THOROUGH_TIMEOUT, Survey, Topic
from oxide_components.commands.terminal import plain_text, print_report, spans
from oxide_components.common.facts.versions import KUBERNETES_ENDS, parse
from oxide_components.errors import OxideError, listed
from oxide_components.messages.own_command import spelled
from oxide_components.settings.cost import Span

from .claims import claim_losses
from .drains import drain_obstacles
from .empty_claims import empty_claims
from .markdown import code_block, inline, table
from .node_steps import READERS, NodeStep, node_steps
from .other_changes import OtherChange, other_changes, with_creations_counted
from .preview import next_run

UNCHANGED, REFUSED, CHANGED = 0, 1, 2
"""Exit codes, the same as for `terraform plan -detailed-exitcode`."""

_COMPANIONS: Final = {
    ResourceType.DELETION,
    ResourceType.NODE_CONFIG,
    ResourceType.REPAIRS,
    ResourceType.ROSTER,
    ResourceType.SERVER_TYPES,
}
"""
Oxide's helper resource types, which only change together with a node or server. The plan does not
count their steps as changes.
"""

_NO_CHANGE: Final = ("same", "read", "discard")
"""Pulumi reads a resource that the program looks up with `get`, and discards an unused lookup."""

_OTHERS: Final = "Other changes"
_REFUSAL: Final = "`pulumi up` is refused and changes nothing"

_TONES: Final = {
    Effect.CREATED: Tone.HEALTHY,
    Effect.DELETED: Tone.HARM,
    Effect.REBOOTED: Tone.WARNING,
    Effect.DRAINED: Tone.WARNING,
    Effect.UNCERTAIN: Tone.WARNING,
    Effect.ETCD_RESTARTED: Tone.WARNING,
    Effect.SERVING: Tone.HEALTHY,
    Effect.WAITING: Tone.WARNING,
}

_IMAGE_MINUTES: Final = 2
"""Estimated minutes for building a Talos image."""
_NEW_CLUSTER_MINUTES: Final = 6
"""Estimated extra minutes for a new cluster, to start etcd, Kubernetes and Cilium."""


@dataclass(frozen=True)
class Plan:
    """A summary of what the next `pulumi up` will do."""

    refused: Sequence[str]
    """The errors that would stop the update. If there are any, the other fields are empty."""
    has_changes: bool = False
    nodes: Sequence[NodeStep] = ()
    claims: Sequence[str] = ()
    """One line for each PVC that is or may be deleted, replaced, or created without its volume."""
    minutes: int = 0
    """Estimated duration of the node changes, in minutes."""
    obstacles: Sequence[str] = ()
    """Problems that can delay the update, such as PDBs that block a drain."""
    others: Sequence[OtherChange] = ()
    """Changes to resources other than nodes."""
    monthly_price: Sequence[float | None] = ()
    """
    The monthly cost without VAT, as [current cost, lowest possible cost after the update]. An
    unknown cost is None.
    """
    highest_monthly_price: float | None = None
    """
    The highest possible monthly cost after the update: with the most expensive fallback server
    types, and all autoscaled pools at their maximum size.
    """
    currency: str = ""
    versions: Sequence[str] = ()
    """
    One line per cluster with its configured Talos, Cilium and Kubernetes versions, and the date
    when support for that Kubernetes version ends.
    """
    notes: Sequence[str] = ()
    unknown: Sequence[str] = ()
    """
    One line for each part of the cluster, such as its servers, that could not be checked for drift.
    """


def plan_of(preview: Preview) -> Plan:
    """Summarize a Pulumi preview as a `Plan`."""
    if preview.refusals:
        return Plan([*map(publishable, preview.refusals)])
    changed = {urn: step for urn, step in preview.steps.items() if _is_change(step)}
    nodes = [step.both(NodeProps) for step in preview.of(ResourceType.NODE)]
    steps = node_steps(preview)
    minutes = max((step.ends for step in steps), default=0)
    if any(step.op != "same" for step in preview.of(ResourceType.TALOS_IMAGE)):
        minutes += _IMAGE_MINUTES
    if not any(old for old, _ in nodes):
        minutes += _NEW_CLUSTER_MINUTES
    costs = [facts["cost"] for facts in preview.facts.values() if "cost" in facts]
    now, lowest, highest = _amounts(preview, costs, nodes)
    return Plan(
        refused=(),
        has_changes=bool(changed),
        nodes=[replace(step, change=publishable(step.change)) for step in steps],
        minutes=round(minutes),
        others=other_changes(changed, {step.node for step in steps}),
        monthly_price=[now, lowest] if nodes else [],
        highest_monthly_price=highest,
        currency=", ".join(dict.fromkeys(cost["currency"] for cost in costs if cost)),
        versions=list(_versions(preview)),
        notes=list(dict.fromkeys(_notes(preview, steps))),
    )


def _is_change(step: Step) -> bool:
    """
    Return whether the plan counts a preview step as a change.

    Updates of Oxide's `ApiGate` and `Bootstrap` resources usually change only which control plane
    Oxide contacts. They count only if a restore from an etcd snapshot is configured.
    """
    if step.op == "update" and step.kind in (ResourceType.API_GATE, ResourceType.BOOTSTRAP):
        return bool(step.new(OxideRecord).restore_from)
    return step.op not in _NO_CHANGE and step.kind not in _COMPANIONS


def _notes(preview: Preview, steps: Sequence[NodeStep]) -> Iterator[str]:
    """Yield the preview's messages, except those that the node table already shows."""
    in_rows = " ".join(step.change for step in steps)
    for urn, text in preview.messages:
        is_of_node = urn in preview.steps and preview.steps[urn].kind in READERS
        if not is_of_node or (text in preview.warnings and text not in in_rows):
            tone = Tone.WARNING if text in preview.warnings else Tone.PLAIN
            yield Styled(publishable(text), tone)


def _amounts(
    preview: Preview,
    costs: Sequence[Mapping[str, Any] | None],
    nodes: Sequence[tuple[NodeProps | None, NodeProps | None]],
) -> Sequence[float | None]:
    """Return the current, lowest future and highest future monthly cost of all clusters."""
    known = [cost for cost in costs if cost]
    if len(known) < len(costs):
        return None, None, None
    prices = {**facts.get("prices", {}) for facts in preview.facts.values()}
    counted = {*cost["nodes"] for cost in known}

    def extra(node: NodeProps | None, latest: NodeProps | None) -> float:
        """
        Return the monthly price of a node, or 0 if `costs` already includes the node.

        `costs` covers only the nodes in each cluster's settings. It omits nodes that are being
        removed, and nodes of a separately declared `WorkerPool`. `latest` is the same node in the
        program, which has the server's current URN after a rename.
        """
        if node is None or node.node_name in counted:
            return 0
        server = preview.steps[(latest or node).server_urn]
        location = server.new(ServerRecord).location or server.old(ServerRecord).location
        return float(prices[f"{node.server_type} {location}"])

    try:
        rows = [(extra(old, new), extra(new, new), extra(new, new)) for old, new in nodes]
    except KeyError:
        return None, None, None
    columns = zip((0, 0, 0), *rows, *(cost["amounts"] for cost in known), strict=True)
    return [round(sum(column), 2) for column in columns]


def _cost(plan: Plan) -> str:
    now, lowest = plan.monthly_price
    highest = plan.highest_monthly_price
    if now is None or lowest is None or highest is None:
        return "Monthly cost: unknown"
    change = " -> ".join(dict.fromkeys([f"{now:.2f}", str(Span(lowest, highest))]))
    amount = f"{change} {plan.currency}".rstrip()
    return f"Monthly cost: {amount} (Hetzner's list prices, without VAT)"


def _versions(preview: Preview) -> Iterator[str]:
    for step in preview.of(ResourceType.CLUSTER_IDENTITY):
        _, news = step.both(IdentityProps)
        if news and (version := parse(news.kubernetes_version)):
            end = KUBERNETES_ENDS.get(version.series)
            until = f" (security fixes until {end.day} {end:%b %Y})" if end else ""
            system = f"Talos {news.talos_version}, Cilium {news.cilium_version}"
            yield f"{news.cluster_name} is set to {system}, Kubernetes {version}{until}"


def as_text(plan: Plan, *, markdown: bool) -> str:
    """Format the plan as plain text or Markdown. Markdown lines are not wrapped."""
    return _as_markdown(plan) if markdown else plain_text(_blocks(plan))


def _as_data(plan: Plan) -> dict[str, Any]:
    data = asdict(plan)
    data["others"] = [change.text for change in plan.others]
    for node, step in zip(plan.nodes, data["nodes"], strict=True):
        step["etcd"] = node.votes_text
        # It is not masked, and `obstacles` reports it.
        del step["drain"]
    return data


def _as_markdown(plan: Plan) -> str:
    if plan.refused:
        return "\n".join([f"**{_REFUSAL}**", "", *code_block(plan.refused)])
    lines = [f"**{_summary(plan)}**", ""]
    if plan.nodes:
        lines += [*table(list(_rows(plan.nodes))), ""]
    for item in _items(plan):
        first, *details = _lines_of(item)
        lines += [f"- {inline(first)}", *(f"  - {inline(detail)}" for detail in details)]
    return "\n".join(lines)


def _lines_of(item: str) -> list[str]:
    """Split an item into its first line and the indented lines below it, with the same tone."""
    tone = item.tone if isinstance(item, Styled) else Tone.PLAIN
    return [Styled(" ".join(line.strip().splitlines()), tone) for line in item.split("\n  ")]


def _blocks(plan: Plan) -> Iterator[Block]:
    if plan.refused:
        yield Line(Styled(_REFUSAL, Tone.HARM, bold=True))
        yield Line()
        for line in "\n".join(plan.refused).split("\n"):
            yield Line(line, indent=len(line) - len(line.lstrip()) + 2)
        return
    yield _summary(plan)
    yield Line()
    if plan.nodes:
        yield Table(list(_rows(plan.nodes)))
        yield Line()
    for item in _items(plan):
        first, *details = _lines_of(item)
        # The other items can contain commands, which must stay on one line to be copied.
        yield Line("- ", first, always_wrap=item.startswith(_OTHERS))
        yield from (Line("  - ", detail, indent=4) for detail in details)


def _summary(plan: Plan) -> Line:
    counts = []
    for effect in Effect:
        if nodes := {step.node for step in plan.nodes if step.effect == effect}:
            is_noun = effect in (Effect.ETCD_RESTARTED, Effect.SERVING)
            outcome = f"changed with {effect}" if is_noun else effect
            counts.append(Styled(f"{len(nodes)} {outcome}", _TONES[effect], bold=True))
    if plan.unknown:
        counts.append(Styled("drift unknown", Tone.WARNING, bold=True))
    first, *others = counts or [Styled("no changes", Tone.HEALTHY, bold=True)]
    separated = (part for count in others for part in (", ", count))
    return Line(Styled("Nodes: ", bold=True), first, *separated)


def _items(plan: Plan) -> list[str]:
    items: list[str] = [
        Styled(spelled(f"Not checked for drift (see `oxide diagnose`): {gap}"), Tone.WARNING)
        for gap in plan.unknown
    ]
    items += (Styled(claim, Tone.HARM) for claim in plan.claims)
    if plan.nodes:
        duration = f"Takes about {max(plan.minutes, 1)} min"
        if any(step.effect.takes_out or step.effect == Effect.UNCERTAIN for step in plan.nodes):
            duration += ", longer if pods are slow to stop"
        items.append(duration)
    items += (Styled(obstacle, Tone.WARNING) for obstacle in plan.obstacles)
    if plan.others:
        items.append(f"{_OTHERS}: {listed(with_creations_counted(plan.others), 8)}")
    elif plan.has_changes and not plan.nodes:
        items.append("The update only saves changed settings in the Pulumi state")
    if plan.monthly_price:
        items.append(_cost(plan))
    return [*items, *plan.versions, *plan.notes]


def _rows(steps: Sequence[NodeStep]) -> Iterator[Sequence[str]]:
    yield "node", "change", "effect", "after", "etcd votes"
    # Consecutive nodes that get the same change without downtime share a row.
    for _, alike in groupby(steps, lambda step: (step.change, step.effect.takes_out and step.node)):
        group = list(alike)
        first = group[0]
        names = listed(spans(step.node for step in group), 8)
        effect = Styled(first.effect, _TONES[first.effect])
        votes = Styled(first.votes_text, Tone.HARM if first.loses_quorum else Tone.PLAIN)
        yield names, first.change, effect, listed(spans(first.after), 8), votes


def plan(
    pulumi: PulumiCli, *, markdown: bool, as_json: bool, detailed: bool, refresh: bool = False
) -> int:
    """
    Print the plan, and return the exit code.

    The code is 1 if the update would be rejected, or if `refresh` is set and a part of the cluster
    could not be checked. It is 2 if there are changes and `detailed` is set. Otherwise it is 0.
    """
    unknown, can_preview = _drift_gaps(pulumi) if refresh else ([], True)
    next_plan = Plan(refused=(), unknown=unknown)
    if can_preview:
        preview = next_run(pulumi, refresh=refresh)
        next_plan = replace(plan_of(preview), unknown=unknown)
        if next_plan.has_changes or not (next_plan.refused or next_plan.unknown):
            next_plan = _with_observations(next_plan, preview, pulumi)
    if as_json:
        print_json(_as_data(next_plan))
    elif markdown:
        print_unfiltered(as_text(next_plan, markdown=True))
    else:
        print_report(_blocks(next_plan))
    if next_plan.refused or next_plan.unknown:
        return REFUSED
    return CHANGED if detailed and next_plan.has_changes else UNCHANGED


def _drift_gaps(pulumi: PulumiCli) -> tuple[list[str], bool]:
    """
    Return the parts of the clusters that cannot be checked for drift, and whether to refresh.

    A refresh silently treats an unreachable node as unchanged, so the cluster is also queried
    directly to find out what is unreachable.
    """
    unknown = []
    can_refresh = True
    for cluster in recorded_clusters(pulumi):
        survey = Survey(cluster, THOROUGH_TIMEOUT)
        gaps = (
            topic
            for topic in survey.unknown
            if topic in (Topic.SERVERS, Topic.DRIFT, Topic.COMPONENTS)
        )
        unknown += [
            f"{cluster.name}: {topic}: {publishable(survey.unknown[topic])}" for topic in gaps
        ]
        # Skip the refresh if the API is down: the Kubernetes provider would fail after a long wait.
        can_refresh &= not all(survey.api_errors.values())
    return unknown, can_refresh


def _with_observations(next_plan: Plan, preview: Preview, pulumi: PulumiCli) -> Plan:
    """Add what only the state and the running clusters show."""
    state = initial_state(pulumi)
    apis = dict(apis_of(state, QUICK_API_TIMEOUT))
    obstacles = [*_other_runs(state, pulumi), *_drain_problems(apis, next_plan.nodes, preview)]
    claims = [*claim_losses(preview, apis.values()), *empty_claims(preview, pulumi)]
    return replace(next_plan, obstacles=obstacles, claims=claims)


def _other_runs(state: State, pulumi: PulumiCli) -> Iterator[str]:
    if names := [resource.name for resource in state.pending]:
        fix = for_stack("wait for it, or finish it with `oxide recover`", pulumi.stack)
        yield f"Another run is changing {listed(names)}, or was killed: {fix}"


def _drain_problems(
    apis: Mapping[str, KubernetesApi], steps: Sequence[NodeStep], preview: Preview
) -> Iterator[str]:
    """Yield a message for PDBs that block a drain, and for pods that cannot move."""
    pairs = [step.both(RosterProps) for step in preview.of(ResourceType.ROSTER)]
    rosters = [news for _, news in pairs if news]
    for name, api in apis.items():
        try:
            yield from drain_obstacles(
                api, [step for step in steps if step.cluster == name], rosters
            )
        except OxideError as error:
            reason = publishable(str(error))
            yield f"PDBs and pods were not checked, because {name} does not answer: {reason}"
