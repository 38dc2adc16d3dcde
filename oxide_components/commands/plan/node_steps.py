"""Derive from a preview what the next `pulumi up` does to each node, and in which order."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from oxide_components.clients.talos.etcd import Quorum
from oxide_components.cluster.autoscaling.pool_props import AutoscaledPoolProps
from oxide_components.cluster.nodes.inputs import NodeInputs
from oxide_components.cluster.nodes.node_props import NodeProps
from oxide_components.cluster.nodes.preview.announcement import MAY_RESTART, DrainFacts, Effect
from oxide_components.cluster.nodes.upgrade_props import KubernetesVersionProps
from oxide_components.cluster.state.preview import Preview, Step
from oxide_components.cluster.state.resource_types import ResourceType
from oxide_components.common.facts.naming import ROLE_CONTROL_PLANE, ROLE_WORKER
from oxide_components.engine.properties import is_known

_MINUTES: Final = {
    Effect.CREATED: 2.0,
    Effect.DELETED: 1.0,
    Effect.REBOOTED: 3.0,
    Effect.DRAINED: 1.0,
    Effect.UNCERTAIN: 0.2,
    Effect.ETCD_RESTARTED: 0.5,
    Effect.SERVING: 0.2,
    Effect.WAITING: 0.0,
}
"""
The estimated duration in minutes of each kind of node change on Hetzner servers. The estimates
assume that evicted pods stop immediately.
"""
_KUBERNETES_MINUTES: Final = 1.0
"""Estimated minutes for upgrading Kubernetes on one node."""


@dataclass(frozen=True)
class NodeStep:
    """One planned change of one node, as a row of `oxide plan`."""

    cluster: str
    node: str
    role: str
    change: str
    effect: Effect
    after: Sequence[str] = ()
    """
    The names of the nodes that this change waits for. Nodes that it waits for only indirectly are
    not listed.
    """
    etcd: Quorum | None = None
    """The etcd members during the change. None if etcd is unaffected."""
    ends: float = 0
    """The estimated time at which this change ends, in minutes since the start of the update."""
    drain: DrainFacts | None = None
    """The preview's forecast."""

    @property
    def loses_quorum(self) -> bool:
        return self.etcd is not None and not self.etcd.holds

    @property
    def votes_text(self) -> str:
        if self.etcd is None:
            return ""
        votes = f"{self.etcd.voting} of {self.etcd.members}"
        return f"{votes}, no Kubernetes API" if self.loses_quorum else votes


def node_steps(preview: Preview) -> list[NodeStep]:
    """Return all planned node changes in execution order."""
    steps_by_urn = _steps_by_urn(preview)
    order = _Order(preview, steps_by_urn)
    members = defaultdict[str, set[str]](set)
    for step in preview.of(ResourceType.NODE):
        node, _ = step.both(NodeProps)
        if node and node.is_control_plane:
            members[node.cluster_name].add(node.node_name)
    steps: list[NodeStep] = []
    for urn, changes in steps_by_urn.items():
        is_new = changes[0].effect == Effect.CREATED
        # For a new node, use the dependencies of its server resource instead of those of the `Node`
        # resource, because new servers are created in parallel.
        wait = order.wait_of(preview.steps[urn].wanted["server_urn"] if is_new else urn)
        after = order.last_nodes(wait)
        end = wait.end
        is_upgrade = order.kind_of(urn) == ResourceType.KUBERNETES_VERSION
        for change in changes:
            end += _KUBERNETES_MINUTES if is_upgrade else _MINUTES[change.effect]
            votes = _votes(change, members[change.cluster])
            steps.append(replace(change, after=after, etcd=votes, ends=end))
            after = [change.node]
        order.ends[urn] = end
    return steps


@dataclass
class _Wait:
    """
    The resources that change a node, and must finish before another resource can start.

    Each is one bit. Sets would grow with the square of the nodes, which take turns.
    """

    earlier: int = 0
    indirect: int = 0
    """Those of `earlier` for which another of them waits."""
    end: float = 0


class _Order:
    """Follows the preview's dependencies. Record a resource's end before you ask for the next."""

    def __init__(self, preview: Preview, steps_by_urn: Mapping[str, Sequence[NodeStep]]) -> None:
        self._preview = preview
        self._steps = steps_by_urn
        acting = [urn for urn, steps in steps_by_urn.items() if steps[0].effect != Effect.WAITING]
        self._bits = {urn: 1 << index for index, urn in enumerate(acting)}
        self._nodes = {bit: steps_by_urn[urn][-1].node for urn, bit in self._bits.items()}
        self._waits: dict[str, _Wait] = {}
        self.ends: dict[str, float] = {}

    def kind_of(self, urn: str) -> str:
        return step.kind if (step := self._preview.steps.get(urn)) else ""

    def wait_of(self, urn: str) -> _Wait:
        if urn not in self._waits:
            wait = _Wait()
            for dependency in self._dependencies(urn):
                before = self.wait_of(dependency)
                bit = self._bits.get(dependency, 0)
                wait.earlier |= before.earlier | bit
                wait.indirect |= before.earlier if bit else before.indirect
                wait.end = max(wait.end, before.end, self.ends.get(dependency, 0) if bit else 0)
            self._waits[urn] = wait
        return self._waits[urn]

    def last_nodes(self, wait: _Wait) -> list[str]:
        """Return the nodes that are awaited directly."""
        names = []
        direct = wait.earlier & ~wait.indirect
        while lowest := direct & -direct:
            names.append(self._nodes[lowest])
            direct -= lowest
        return names

    def _dependencies(self, urn: str) -> Sequence[str]:
        if urn == _END:
            return [other for other in self._steps if other != _END]
        if urn in self._steps and self.kind_of(urn) == ResourceType.AUTOSCALED_POOL:
            # An autoscaled pool is updated after all non-autoscaled nodes of its cluster, although
            # it has no Pulumi dependency on them.
            return [
                other
                for other, steps in self._steps.items()
                if self.kind_of(other) not in ("", ResourceType.AUTOSCALED_POOL)
                and steps[0].cluster == self._steps[urn][0].cluster
            ]
        return step.dependencies if (step := self._preview.steps.get(urn)) else ()


def _steps_by_urn(preview: Preview) -> dict[str, list[NodeStep]]:
    steps_by_urn = {
        urn: changes
        for urn, step in preview.steps.items()
        if step.kind in READERS and (changes := list(READERS[step.kind](preview, urn, step)))
    }
    if deletions := list(_last_deletions(preview, steps_by_urn)):
        steps_by_urn[_END] = deletions
    return steps_by_urn


def _votes(step: NodeStep, members: set[str]) -> Quorum | None:
    """
    Return the etcd members during a node change, or None if it does not affect etcd.

    `members` holds the names of the etcd members. If the change adds or removes a member, this
    function updates the set.
    """
    is_same = step.effect in (Effect.DRAINED, Effect.UNCERTAIN, Effect.SERVING, Effect.WAITING)
    if not members or step.role != ROLE_CONTROL_PLANE or is_same:
        return None
    voting = len(members - {step.node})
    # A removed node no longer counts as a member. A new one counts from the end of its step.
    count = voting if step.effect == Effect.DELETED else len(members)
    (members.discard if step.effect == Effect.DELETED else members.add)(step.node)
    return Quorum(members=count, voting=voting)


def _removed(preview: Preview, urn: str, _step: Step) -> Iterator[NodeStep]:
    """Yield the nodes that a `Roster` removes at the start of the update."""
    return _leaving(preview, urn, "removed")


def _superseded(preview: Preview, urn: str, step: Step) -> Iterator[NodeStep]:
    """Yield the workers that `ReplacedWorkers` removes once their replacements are Ready."""
    own = preview.facts.get(urn, {})
    for roster in step.dependencies:
        # The `Roster` has no forecast if an earlier run has replaced these workers.
        for change in _leaving(preview, roster, "superseded"):
            yield replace(change, drain=_drain_of(own)) if own else change


def _leaving(preview: Preview, urn: str, group: str) -> Iterator[NodeStep]:
    """Yield a group of the nodes that a `Roster` has logged. Other resources log no such group."""
    facts = preview.facts.get(urn, {})
    for name, role in facts.get(group, {}).items():
        cluster = preview.steps[urn].wanted["cluster_name"]
        yield NodeStep(cluster, name, role, _GONE, Effect.DELETED, drain=_drain_of(facts))


def _drain_of(facts: Mapping[str, Any]) -> DrainFacts | None:
    return DrainFacts(**facts["drain"]) if "drain" in facts else None


def _last_deletions(
    preview: Preview, steps_by_urn: Mapping[str, Sequence[NodeStep]]
) -> Iterator[NodeStep]:
    """Yield the nodes that go at the end of the update, with a deleted pool or cluster."""
    for urn in preview.facts:
        yield from _leaving(preview, urn, "autoscaled")
    nodes = [step.both(NodeProps) for step in preview.of(ResourceType.NODE)]
    staying = {news.node_name for _, news in nodes if news}
    announced = {change.node for changes in steps_by_urn.values() for change in changes}
    for olds, news in nodes:
        if olds and not (news or olds.node_name in staying or olds.node_name in announced):
            yield NodeStep(olds.cluster_name, olds.node_name, olds.role, OMITTED, Effect.DELETED)


def _node(preview: Preview, urn: str, step: Step) -> Iterator[NodeStep]:
    olds, news = step.both(NodeProps)
    if news is None:
        return
    if olds and olds.server_id == news.server_id:
        yield from _announced(preview, urn, news)
    elif is_known(news.server_id) and preview.steps[news.server_urn].recorded:
        # Only the `Node` resource is new, for example because a failed run created the server.
        change = f"finishes its creation, so {MAY_RESTART}"
        effect = Effect.UNCERTAIN
        if news.is_skipped:
            change = "skipped (rollout.skipNodes)"
            effect = Effect.WAITING
        yield NodeStep(news.cluster_name, news.node_name, news.role, change, effect)
    else:
        new = "new server" if olds is None else "new server replaces the old one"
        change = f"{new}: {news.server_type}, Talos {news.talos_version}"
        yield NodeStep(news.cluster_name, news.node_name, news.role, change, Effect.CREATED)


def _kubernetes(preview: Preview, urn: str, step: Step) -> Iterator[NodeStep]:
    olds, news = step.both(KubernetesVersionProps)
    for resource in preview.of(ResourceType.NODE):
        previous, node = resource.both(NodeProps)
        if olds and news and previous and node and node.cluster_name == news.cluster_name:
            yield from _announced(preview, urn, node)


def _announced(preview: Preview, urn: str, node: NodeInputs) -> Iterator[NodeStep]:
    """
    Yield a `NodeStep` for `node`, built from the change that the resource `urn` logged during the
    preview. Yield nothing if the resource logged no change.
    """
    if (facts := preview.facts.get(urn)) is not None:
        effect = Effect(facts["effect"])
        yield NodeStep(
            node.cluster_name,
            node.node_name,
            node.role,
            facts["change"],
            effect,
            drain=_drain_of(facts),
        )


def _autoscaled(preview: Preview, urn: str, step: Step) -> Iterator[NodeStep]:
    """
    Yield a `NodeStep` for each autoscaled node that has an outdated config.

    Autoscaled nodes are not in the state. The `AutoscaledPool` resource looks them up at Hetzner,
    and logs their names during the preview.
    """
    _, news = step.both(AutoscaledPoolProps)
    if news:
        change = f"has an old config{news.held and f'; waits ({news.held})'}"
        effect = Effect.WAITING if news.held else Effect.DELETED
        for name in preview.facts.get(urn, {}).get("outdated", ()):
            yield NodeStep(news.cluster_name, name, ROLE_WORKER, change, effect)


READERS: Final[Mapping[str, Callable[[Preview, str, Step], Iterator[NodeStep]]]] = {
    ResourceType.ROSTER: _removed,
    ResourceType.NODE: _node,
    ResourceType.REPLACED_WORKERS: _superseded,
    ResourceType.KUBERNETES_VERSION: _kubernetes,
    ResourceType.AUTOSCALED_POOL: _autoscaled,
}
"""
Maps each resource type that changes nodes to the function that converts a preview step of that type
to `NodeStep` objects.
"""

_GONE: Final = "removed from the cluster"
OMITTED: Final = "no longer in the program"
"""The change of a node whose pool or cluster is deleted, which no preview has checked."""
_END: Final = "end of the update"
"""Stands for the URN of the deletions, which Pulumi starts after all other steps."""
