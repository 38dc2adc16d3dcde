"""
The node template that the official cluster autoscaler builds for a pool, and which pods fit it.

The template combines Oxide's config file with exactly what `TemplateNodeInfo` adds in
cluster-autoscaler/cloudprovider/hetzner of release 1.36. A node that has been in service for a
minute takes precedence, and is cached after its deletion
(processors/nodeinfosprovider/mixed_nodeinfos_processor.go). Resources are not compared.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

GROUP = "hcloud/node-group"
LEAVES = "ToBeDeletedByClusterAutoscaler"

_STABLE = timedelta(minutes=1)
_PASSING = ("node.kubernetes.io/", "node.cloudprovider.kubernetes.io/", LEAVES)
_OLD_NAMES = {
    "node.kubernetes.io/instance-type": "beta.kubernetes.io/instance-type",
    "topology.kubernetes.io/region": "failure-domain.beta.kubernetes.io/region",
    "topology.kubernetes.io/zone": "failure-domain.beta.kubernetes.io/zone",
}


@dataclass(frozen=True)
class Template:
    """The parts of a node that affect scheduling."""

    labels: Mapping[str, str]
    taints: Sequence[Mapping[str, str]]

    def takes(self, pod: Mapping[str, Any]) -> bool:
        """Whether the scheduler would put a pod there."""
        spec = pod["spec"]
        affinity = spec.get("affinity", {}).get("nodeAffinity", {})
        required = affinity.get("requiredDuringSchedulingIgnoredDuringExecution", {})
        terms = required.get("nodeSelectorTerms", [{}])
        return (
            spec.get("nodeSelector", {}).items() <= self.labels.items()
            and any(all(map(self._meets, term.get("matchExpressions", ()))) for term in terms)
            and all(_tolerates(spec.get("tolerations", ()), taint) for taint in self.taints)
        )

    def _meets(self, demand: Mapping[str, Any]) -> bool:
        value = self.labels.get(demand["key"])
        values = demand.get("values", ())
        return {
            "In": value in values,
            "NotIn": value not in values,
            "Exists": value is not None,
            "DoesNotExist": value is None,
        }[demand["operator"]]


def of_config(
    config: Mapping[str, Any], group: str, server_type: str, location: str, architecture: str
) -> Template:
    """The template of a pool that has had no node yet."""
    labels = {
        "node.kubernetes.io/instance-type": server_type,
        "topology.kubernetes.io/region": location,
        "kubernetes.io/arch": architecture,
        "csi.hetzner.cloud/location": location,
        "instance.hetzner.cloud/provided-by": "cloud",
        GROUP: group,
        **config["labels"],
    }
    labels |= {old: labels[new] for new, old in _OLD_NAMES.items() if new in labels}
    return Template(labels, config["taints"])


def of_node(node: Mapping[str, Any], startup_taints: Iterable[str]) -> Template:
    """The template derived from an existing node."""
    passing = (*_PASSING, *startup_taints)
    taints = node["spec"].get("taints", [])
    return Template(
        node["metadata"]["labels"], [one for one in taints if not one["key"].startswith(passing)]
    )


def is_example(node: Mapping[str, Any]) -> bool:
    """Whether the node can serve as a template: Ready for a minute, and schedulable."""
    (ready,) = (one for one in node["status"]["conditions"] if one["type"] == "Ready")
    since = datetime.fromisoformat(ready["lastTransitionTime"])
    return (
        ready["status"] == "True"
        and since + _STABLE < datetime.now(UTC)
        and not node["spec"].get("unschedulable")
        and not any(taint["key"] == LEAVES for taint in node["spec"].get("taints", []))
    )


def _tolerates(tolerations: Iterable[Mapping[str, str]], taint: Mapping[str, str]) -> bool:
    return taint["effect"] == "PreferNoSchedule" or any(
        one.get("key") in (None, taint["key"])
        and one.get("effect") in (None, taint["effect"])
        and (one.get("operator") == "Exists" or one.get("value", "") == taint.get("value", ""))
        for one in tolerations
    )
