"""
Decides which other nodes accept a pod, by its tolerations, node selectors and volumes.

It ignores all else, such as pod affinity. `room` adds up what the pods request.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto

from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.scheduling import Place, Terms, selector_terms
from oxide_components.clients.kubernetes.volumes import PersistentVolume


class Answer(Enum):
    """Whether a pod can be rescheduled on another node."""

    YES = auto()
    NOT_NOW = auto()
    """Each node that fits is cordoned, is not Ready, or has not joined the cluster yet."""
    NEVER = auto()
    """The pod fits on no other node, even if all nodes are healthy."""


@dataclass(frozen=True, kw_only=True)
class Verdict:
    """Where one pod can go. Pods with the same tolerations and requirements share a verdict."""

    answer: Answer
    unmet: Sequence[Terms] = ()
    """For NEVER: the requirements that no node meets. Empty if only taints keep the pod away."""
    blocked_by: Mapping[str, str] = frozendict()
    """For NOT_NOW: why each node that fits is unavailable, by its name."""
    stays: bool = False
    """
    Whether a drain skips the pod, because no other node can run it. Its replacement would stay
    pending, and its PDB could block the drain forever.
    """
    nodes: frozenset[str] | None = None
    """The nodes whose room the pod can use. None if a node that does not exist yet may fit."""
    targets: Sequence[Place] = ()
    """The nodes, existing or planned, that are known to fit."""
    can_get_new_node: bool = False
    """Whether the cluster autoscaler can add a node that fits."""
    can_wait: bool = False
    """Whether room that the run adds after the removal may accept the pod."""


@dataclass(frozen=True, kw_only=True)
class Destinations:
    """The nodes to which the pods of a drain can move."""

    others: Sequence[Place] = ()
    """The cluster's other nodes, and those that the run creates before the drain."""
    scalable: Sequence[Place] = ()
    """A new node of each group of the autoscaler. It counts only if none of `others` fits."""
    growing: Sequence[Place] = ()
    """Those of `scalable` whose group is not full."""
    later: Sequence[Place] = ()
    """Workers and autoscaled pools that the run creates after the removal."""
    opens_control_planes: bool = False
    """Whether the control planes become schedulable afterwards, because the last workers go."""
    volumes: Mapping[str, PersistentVolume] = frozendict()
    """The volume of each bound PVC, by the PVC's `namespace/name`."""
    _verdicts: dict[str, Verdict] = field(default_factory=dict, init=False, repr=False)

    def verdict(self, pod: Pod) -> Verdict:
        """Decide once for each kind of pod, or the work would grow with pods times nodes."""
        requirements = [*self.requirements(pod).values()]
        kind = repr((pod.tolerations, requirements))
        if kind not in self._verdicts:
            self._verdicts[kind] = self._decide(pod, requirements)
        return self._verdicts[kind]

    def requirements(self, pod: Pod) -> dict[str, Terms]:
        """Return what each PVC of the pod requires of a node. The key "" is for the pod."""
        claims = sorted(claim for claim in pod.claims if claim in self.volumes)
        required = {claim: self.volumes[claim].node_terms for claim in claims}
        required[""] = selector_terms(pod)
        return {claim: terms for claim, terms in required.items() if terms}

    def _decide(self, pod: Pod, requirements: Sequence[Terms]) -> Verdict:
        def tolerated(places: Collection[Place]) -> list[Place]:
            return [place for place in places if place.is_tolerated_by(pod)]

        def fits(place: Place) -> bool:
            return all(map(place.suits, requirements))

        others = tolerated(self.others)
        scalable = tolerated(self.scalable)
        fitting = [*filter(fits, others)]
        growing = [*filter(fits, tolerated(self.growing))]
        is_certain = not (growing or any(place.is_planned for place in fitting))
        # A node that is not Ready may recover in time, so its room counts. A cordon stays.
        nodes = frozenset(place.name for place in fitting if not place.needs_uncordon)
        verdict = Verdict(
            answer=Answer.YES,
            stays=not others,
            nodes=nodes if is_certain else None,
            targets=[place for place in [*fitting, *growing] if fits(place.as_known)],
            can_get_new_node=bool(growing),
            can_wait=self.opens_control_planes or any(map(fits, tolerated(self.later))),
        )
        problems = [(place.name, place.problem_for(pod)) for place in fitting]
        if problems and all(problem for _, problem in problems):
            return replace(verdict, answer=Answer.NOT_NOW, blocked_by=dict(reversed(problems)))
        if fitting or any(map(fits, scalable)):
            return verdict
        # If every node has a taint that the pod does not tolerate, check whether a node would fit
        # without its taints.
        places = [*(others or self.others), *scalable]
        if any(map(fits, places)):
            return replace(verdict, answer=Answer.NEVER)
        unmet = [terms for terms in requirements if not any(place.suits(terms) for place in places)]
        # List all requirements if each matches some node, but no node matches them all.
        return replace(verdict, answer=Answer.NEVER, unmet=unmet or requirements)
