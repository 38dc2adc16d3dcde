"""The scheduler's rules for whether a pod fits a node: taints, selectors and volume affinity."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, Self

from oxide_components.common.facts.naming import POOL_NODE_LABEL

from .nodes import NETWORK_NOT_READY, UNSCHEDULABLE, KubeNode
from .pods import Pod

LOCATION: Final = "csi.hetzner.cloud/location"
"""
Node label that holds the node's Hetzner location, such as fsn1. Hetzner's CSI driver sets it at
startup, and uses it in the node affinity of volumes.
"""
_REGION: Final = "topology.kubernetes.io/region"
"""
Node label in which the cloud controller stores the node's Hetzner location. A new node gets this
label before the CSI driver's location label (`LOCATION`).
"""
_ZONE: Final = "topology.kubernetes.io/zone"
"""Node label in which the cloud controller stores the datacenter, such as fsn1-dc14."""
HOST: Final = "kubernetes.io/hostname"

CORDON: Final = {"key": UNSCHEDULABLE, "effect": "NoSchedule"}
"""Taint of every cordoned node."""

_BLOCKING: Final = frozenset({"NoSchedule", "NoExecute"})
_LAGGING: Final = frozenset(
    {CORDON["key"], "node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"}
)
"""
Taints that Kubernetes removes only after the node is Ready and uncordoned: a moment later, or after
the controller manager's leader election if a control plane has restarted.
"""
_TEMPORARY: Final = frozenset(
    {
        *_LAGGING,
        "node.kubernetes.io/network-unavailable",
        "node.kubernetes.io/out-of-service",
        "node.kubernetes.io/disk-pressure",
        "node.kubernetes.io/memory-pressure",
        "node.kubernetes.io/pid-pressure",
        "node.cloudprovider.kubernetes.io/uninitialized",
        "node.cloudprovider.kubernetes.io/shutdown",
        NETWORK_NOT_READY,
    }
)
"""
Taints that report a node's temporary condition, such as not-ready, rather than reserve the node for
certain pods.
"""

type Taint = Mapping[str, Any]
type Terms = Sequence[Mapping[str, Any]]
"""The terms of a node selector. A node has to match at least one."""


@dataclass(frozen=True, kw_only=True)
class Place:
    """
    An existing or planned node, with the labels and taints that decide whether pods can move to it.
    """

    labels: Mapping[str, str]
    taints: Collection[Taint] = ()
    is_planned: bool = False
    """
    Whether the node does not exist yet.

    Only some labels of such a node are known. If a pod has a requirement on a label that is not in
    `labels`, the node is assumed to meet it.
    """
    problem: str = ""
    """The reason why the node accepts no pods right now, such as "is cordoned". Empty if none."""
    needs_uncordon: bool = False
    """Whether the node is Ready, but cordoned."""

    @classmethod
    def of(cls, node: KubeNode) -> Self:
        """Create a `Place` from an existing Node object."""
        known = {LOCATION: node.labels[_REGION]} if _REGION in node.labels else {}
        problem = "is not Ready" if not node.is_ready else "is cordoned" if node.is_cordoned else ""
        labels = {HOST: node.name, **known, **node.labels}
        needs_uncordon = node.is_ready and node.is_cordoned
        return cls(
            labels=labels, taints=node.taints, problem=problem, needs_uncordon=needs_uncordon
        )

    @classmethod
    def settled(cls, node: KubeNode) -> Self:
        """Like `of`, but without the lagging taints. `problem` has the node's real condition."""
        taints = [taint for taint in node.taints if taint["key"] not in _LAGGING]
        return replace(cls.of(node), taints=taints)

    @classmethod
    def planned(
        cls, location: str, pool: str = "", name: str = "", taints: Collection[Taint] = ()
    ) -> Self:
        """
        Create a `Place` for a node that does not exist yet. Pass an empty string for a value that
        is unknown.
        """
        where = dict.fromkeys((LOCATION, _REGION, _ZONE), location)
        labels = {key: value for key, value in {**where, POOL_NODE_LABEL: pool}.items() if value}
        return cls(labels={HOST: name, **labels}, taints=taints, is_planned=True)

    @property
    def as_known(self) -> Self:
        """This node without the assumption that a planned node has every label."""
        labels = {"kubernetes.io/os": "linux", **self.labels}
        return replace(self, labels=labels, is_planned=False)

    @property
    def name(self) -> str:
        return self.labels.get(HOST, "")

    def has_taint(self, key: str) -> bool:
        return any(taint["key"] == key for taint in self.taints)

    def is_tolerated_by(self, pod: Pod) -> bool:
        """
        Return whether the pod tolerates all NoSchedule and NoExecute taints of the node. Taints for
        temporary conditions, such as not-ready, are ignored.
        """
        return not self.lasting_taints_for(pod)

    def lasting_taints_for(self, pod: Pod) -> list[str]:
        """Return the keys of the taints because of which `is_tolerated_by` is false."""
        return [key for key in self._untolerated(pod) if key not in _TEMPORARY]

    def problem_for(self, pod: Pod) -> str:
        """Return why the node cannot run the pod right now, or an empty string if it can."""
        return self.problem or next((f"has the taint {key}" for key in self._untolerated(pod)), "")

    def suits(self, terms: Terms) -> bool:
        """Return whether the node's labels match at least one of the selector terms."""
        return any((all_ := demands(term)) and all(map(self._meets, all_)) for term in terms)

    def _untolerated(self, pod: Pod) -> list[str]:
        blocking = [taint for taint in self.taints if taint.get("effect") in _BLOCKING]
        return [taint["key"] for taint in blocking if not tolerations_of(pod, taint)]

    def _meets(self, demand: Mapping[str, Any]) -> bool:
        key = demand["key"]
        values = demand.get("values") or []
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
        # Treat the operators Gt and Lt as matching. They compare numbers, and no label that Oxide
        # or Hetzner sets is a number.
        return True


def tolerations_of(pod: Pod, taint: Taint) -> list[Mapping[str, Any]]:
    """Return the pod's tolerations that match a taint."""
    return [toleration for toleration in pod.tolerations if tolerates(toleration, taint)]


def tolerates(toleration: Mapping[str, Any], taint: Taint) -> bool:
    if any(toleration.get(name) not in (None, "", taint[name]) for name in ("key", "effect")):
        return False
    is_equal = (toleration.get("value") or "") == (taint.get("value") or "")
    return toleration.get("operator") == "Exists" or is_equal


def demands(term: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the requirements of a node selector term. A node has to match all of them."""
    # `matchFields` supports only the node's name, so treat it as the hostname label.
    fields = [{**requirement, "key": HOST} for requirement in term.get("matchFields") or ()]
    return [*(term.get("matchExpressions") or ()), *fields]


def selector_terms(pod: Pod) -> Terms:
    """Return the terms of a pod's `nodeSelector` combined with its required node affinity."""
    selector = _equalities(pod.node_selector)
    terms = pod.node_terms or ([{}] if selector else [])
    return [{"matchExpressions": [*selector, *demands(term)]} for term in terms]


def avoids_replicas(pod: Pod) -> bool:
    """Return whether a required anti-affinity keeps the pod off the nodes of its replicas."""
    own = Place(labels=pod.labels)
    return any(
        term["topologyKey"] == HOST and own.suits([_label_term(term.get("labelSelector") or {})])
        for term in pod.required_anti_affinity
    )


def _label_term(selector: Mapping[str, Any]) -> Mapping[str, Any]:
    return {"matchExpressions": [*_equalities(selector.get("matchLabels")), *demands(selector)]}


def _equalities(labels: Mapping[str, str] | None) -> list[Mapping[str, Any]]:
    pairs = (labels or {}).items()
    return [{"key": key, "operator": "In", "values": [value]} for key, value in pairs]


def listed_values(terms: Terms) -> set[str]:
    """Return the label values that the terms ask for, under any key."""
    all_demands = [*demands(term) for term in terms]
    return {*demand["values"] for demand in all_demands if demand["operator"] == "In"}


def locations_of(terms: Terms) -> set[str]:
    """Return the locations that the terms of a volume of Hetzner's CSI driver ask for."""
    all_demands = [*demands(term) for term in terms]
    return {*demand["values"] for demand in all_demands if demand["key"] == LOCATION}


def lists_hostnames(terms: Terms) -> bool:
    """Return whether only the nodes that the terms name can match them."""
    return bool(terms) and all(
        any((demand["key"], demand["operator"]) == (HOST, "In") for demand in demands(term))
        for term in terms
    )


def terms_text(terms: Terms) -> str:
    """Format node selector terms for a message."""
    return " or ".join(
        " ".join(
            f"{demand['key']}={'|'.join(demand['values'])}"
            if demand["operator"] == "In"
            else " ".join([demand["key"], demand["operator"], *(demand.get("values") or ())])
            for demand in demands(term)
        )
        for term in terms
    )
