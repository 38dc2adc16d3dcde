"""Which pods would find no node once some have left: selectors bind them, and volumes that cannot follow."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, Self

from oxide_components.engine.progress import comes_true
from oxide_components.errors import UntouchedError, listed
from oxide_components.facts.naming import CLUSTER_AUTOSCALER, NODE_GROUP_LABEL, POOL_NODE_LABEL

from .api import ApiUnavailableError, KubernetesApi
from .drain import has_controller, keeps_away, pod_name, pods_to_move
from .objects import KubeNode, claims_of

PLACE_TIMEOUT = 60.0
"""Seconds that other nodes may take to be Ready and tell their location."""

_LOCATION: Final = "csi.hetzner.cloud/location"
"""Label by which Hetzner's CSI driver binds a volume to nodes. A node has it once the driver runs there."""
_REGION: Final = "topology.kubernetes.io/region"
"""The cloud controller's label with the location, which comes earlier."""
_ZONE: Final = "topology.kubernetes.io/zone"
"""The cloud controller's label with the location and a number, such as fsn1-dc14."""
_HOST: Final = "kubernetes.io/hostname"

_AUTOSCALER: Final = (
    "/apis/apps/v1/namespaces/kube-system/deployments"
    f"?fieldSelector=metadata.name%3D{CLUSTER_AUTOSCALER}"
)

_Terms = Sequence[Mapping[str, Any]]
"""Terms of a node selector, of which one has to hold."""


class LeftBehindError(UntouchedError):
    """Pods would find no node any more."""


@dataclass(frozen=True, kw_only=True)
class Place:
    """A node that pods could go to."""

    labels: Mapping[str, str]
    taints: Collection[Mapping[str, Any]] = ()
    is_planned: bool = False
    """Whether there is no such node yet. It may have further labels, so that in doubt it suits."""

    @classmethod
    def planned(cls, location: str, pool: str = "") -> Self:
        """A node that is yet to be made. What is empty is not known."""
        where = dict.fromkeys((_LOCATION, _REGION, _ZONE), location)
        labels = {key: value for key, value in {**where, POOL_NODE_LABEL: pool}.items() if value}
        return cls(labels={_HOST: "", **labels}, is_planned=True)

    def suits(self, terms: _Terms) -> bool:
        """Whether the node has what one of the terms demands."""
        return any((all_ := _demands(term)) and all(map(self._meets, all_)) for term in terms)

    def _meets(self, demand: Mapping[str, Any]) -> bool:
        key, values = demand["key"], demand.get("values") or []
        value = self.labels.get(key)
        if self.is_planned:
            if value is None:
                return True
            if key == _ZONE:
                values = [zone.partition("-")[0] for zone in values]
        match demand["operator"]:
            case "In":
                return value in values
            case "NotIn":
                return value not in values
            case "Exists":
                return value is not None
            case "DoesNotExist":
                return value is None
        # Numbers are compared as well. No label that Oxide or Hetzner sets has one.
        return True


@dataclass(frozen=True, kw_only=True)
class LeftBehind:
    """What some nodes would leave behind."""

    pods: list[str] = field(default_factory=list)
    """Pods that no other node takes, with what binds each."""
    nodes: set[str] = field(default_factory=set)
    """Names of the nodes on which those run."""
    claims: list[str] = field(default_factory=list)
    """Claims whose volumes no other node reaches, and which none of those pods use."""
    lone_pods: list[str] = field(default_factory=list)
    """Pods without a controller, which nothing makes anew."""
    is_certain: bool = True
    """Whether all other nodes are Ready and have told their location."""

    def refusal(self) -> str:
        """Why the nodes cannot leave, and what to do."""
        return (
            f"No node would take {listed(self.pods)} once {listed(sorted(self.nodes))} left. Keep a pool there, or move the data first "
            f"(docs/operations.md, Moving a pool). {self.let_wait}"
        )

    @property
    def let_wait(self) -> str:
        """How to continue all the same. Pods that are gone from their node hold nothing up."""
        # Otherwise kubectl refuses a node with such a pod.
        force = " --force" if self.lone_pods else ""
        return (
            "If these pods may wait, drain their nodes yourself: "
            f"`kubectl drain {' '.join(sorted(self.nodes))} --ignore-daemonsets --delete-emptydir-data{force}`"
        )


def left_behind(
    api: KubernetesApi,
    leaving: Collection[str],
    coming: Iterable[Place] = (),
    ended_groups: Collection[str] = (),
    *,
    taints_count: bool = False,
) -> LeftBehind:
    """
    What the nodes with these names would leave behind.

    Args:
        coming: Nodes that will be made before. One of an autoscaled pool says what all new ones of that pool will be like.
        ended_groups: Node groups of the cluster autoscaler that leave as well, and are not made anew.
        taints_count: Whether the nodes are drained even if taints keep their pods off all others.
    """
    gone, staying, are_ready = {}, [], True
    for node in api.list_nodes():
        place = _place(node)
        if node.name in leaving or place.labels.get(NODE_GROUP_LABEL) in ended_groups:
            gone[node.name] = place
        elif not node.is_ready:
            are_ready = False
        # One that Oxide has cordoned takes pods again when it has changed.
        elif node.is_marked or not node.is_cordoned:
            staying.append(place)
    are_located = all(_LOCATION in place.labels for place in staying)
    has_locations = any(_LOCATION in place.labels for place in gone.values())
    found = LeftBehind(is_certain=are_ready and (are_located or not has_locations))
    coming = [*coming]
    known = {place.labels.get(NODE_GROUP_LABEL, "") for place in coming}
    places = [*staying, *coming, *_autoscaled(api, {*ended_groups, *known})]
    volumes = {
        (claim["namespace"], claim["name"]): terms
        for volume in api.items("/api/v1/persistentvolumes")
        if (terms := _volume_terms(volume)) and (claim := volume["spec"].get("claimRef"))
    }
    stranded: set[tuple[str, str]] = set()
    pods = [
        (name, pod)
        for name in gone
        for pod in pods_to_move(api, name)
        if not pod["metadata"].get("deletionTimestamp")
    ]
    for name, pod in pods:
        text = f"pod {pod_name(pod)}"
        claims = claims_of(pod) & volumes.keys()
        bonds = [(f"claim {claim[1]}", volumes[claim]) for claim in sorted(claims)]
        bonds.append(("it", _selector_terms(pod)))
        if not has_controller(pod):
            found.lone_pods.append(text)
        elif needs := _unmet(bonds, pod, places, taints_count=taints_count):
            found.pods.append(f"{text} ({needs})")
            found.nodes.add(name)
            stranded |= claims
    found.claims.extend(
        f"{namespace}/{name}"
        for (namespace, name), terms in sorted(volumes.items())
        if (namespace, name) not in stranded
        and any(place.suits(terms) for place in gone.values())
        and not any(place.suits(terms) for place in places)
    )
    return found


def refuse_left_behind(
    api: KubernetesApi, leaving: Collection[str], ended_groups: Collection[str] = ()
) -> None:
    """Make sure that all pods of some nodes find another, before the first of them is touched. Either error is an UntouchedError."""
    found = LeftBehind()

    def is_known() -> bool:
        nonlocal found
        found = left_behind(api, leaving, ended_groups=ended_groups)
        return found.is_certain or not found.pods

    try:
        comes_true(is_known, PLACE_TIMEOUT, silence=(ApiUnavailableError,))
    except ApiUnavailableError as silent:
        raise UntouchedError(
            f"The Kubernetes API does not tell where the pods of {listed(sorted(leaving))} could go: {silent}. Nothing was touched; "
            "run `pulumi up` again"
        ) from None
    if found.pods:
        raise LeftBehindError(f"{found.refusal()}. Nothing was touched")


def _unmet(
    bonds: Sequence[tuple[str, _Terms]],
    pod: Mapping[str, Any],
    places: Sequence[Place],
    *,
    taints_count: bool,
) -> str:
    """What a pod needs that no node has; empty where one takes it."""
    tolerated = [place for place in places if not keeps_away(place.taints, pod)]
    if taints_count and not tolerated:
        return "it needs a node without taints that it does not tolerate"
    # Where taints keep it off every other node, its node is not drained at all, whatever binds it.
    places = tolerated or places
    bonds = [(what, terms) for what, terms in bonds if terms]
    if any(all(place.suits(terms) for _, terms in bonds) for place in places):
        return ""
    # For each of several there may be a node.
    unmet = [one for one in bonds if not any(place.suits(one[1]) for place in places)] or bonds
    return ", ".join(f"{what} needs {_text(terms)}" for what, terms in unmet)


def _text(terms: _Terms) -> str:
    return " or ".join(
        " ".join(
            f"{one['key']}={'|'.join(one['values'])}"
            if one["operator"] == "In"
            else " ".join([one["key"], one["operator"], *(one.get("values") or ())])
            for one in _demands(term)
        )
        for term in terms
    )


def _demands(term: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    # The name of the node is the only field that there is.
    fields = [{**one, "key": _HOST} for one in term.get("matchFields") or ()]
    return [*(term.get("matchExpressions") or ()), *fields]


def _selector_terms(pod: Mapping[str, Any]) -> _Terms:
    """A pod's selector and its required affinity, which both have to hold."""
    spec = pod.get("spec", {})
    selector = [
        {"key": key, "operator": "In", "values": [value]}
        for key, value in (spec.get("nodeSelector") or {}).items()
    ]
    affinity = (spec.get("affinity") or {}).get("nodeAffinity") or {}
    required = affinity.get("requiredDuringSchedulingIgnoredDuringExecution") or {}
    terms = required.get("nodeSelectorTerms") or ([{}] if selector else [])
    return [{"matchExpressions": [*selector, *_demands(term)]} for term in terms]


def _volume_terms(volume: Mapping[str, Any]) -> _Terms:
    """Terms for the nodes that reach a volume; none for one that all nodes reach, or that nobody has."""
    required = (volume["spec"].get("nodeAffinity") or {}).get("required") or {}
    terms: _Terms = required.get("nodeSelectorTerms") or ()
    return terms if volume.get("status", {}).get("phase") == "Bound" else ()


def _place(node: KubeNode) -> Place:
    known = {_LOCATION: node.labels[_REGION]} if _REGION in node.labels else {}
    return Place(labels={_HOST: node.name, **known, **node.labels}, taints=node.taints)


def _autoscaled(api: KubernetesApi, ended: Collection[str]) -> list[Place]:
    """Nodes that the cluster autoscaler would make."""
    options = [
        word.removeprefix("--nodes=").split(":")
        for deployment in api.items(_AUTOSCALER)
        for container in deployment["spec"]["template"]["spec"]["containers"]
        for word in container.get("command") or ()
        if word.startswith("--nodes=")
    ]
    return [Place.planned(where) for _, _, _, where, group in options if group not in ended]
