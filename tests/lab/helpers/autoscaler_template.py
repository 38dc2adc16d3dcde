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
DELETION_TAINT = "ToBeDeletedByClusterAutoscaler"

_STABLE = timedelta(minutes=1)
_TRANSIENT_TAINTS = ("node.kubernetes.io/", "node.cloudprovider.kubernetes.io/", DELETION_TAINT)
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

    def fits(self, pod: Mapping[str, Any]) -> bool:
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

    def _meets(self, requirement: Mapping[str, Any]) -> bool:
        value = self.labels.get(requirement["key"])
        values = requirement.get("values", ())
        return {
            "In": value in values,
            "NotIn": value not in values,
            "Exists": value is not None,
            "DoesNotExist": value is None,
        }[requirement["operator"]]


def template_from_config(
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


def template_from_node(node: Mapping[str, Any], startup_taints: Iterable[str]) -> Template:
    """The template derived from an existing node."""
    transient = (*_TRANSIENT_TAINTS, *startup_taints)
    taints = node["spec"].get("taints", [])
    return Template(
        node["metadata"]["labels"],
        [taint for taint in taints if not taint["key"].startswith(transient)],
    )


def can_be_template(node: Mapping[str, Any]) -> bool:
    """Whether the node can serve as a template: Ready for a minute, and schedulable."""
    (ready,) = (
        condition for condition in node["status"]["conditions"] if condition["type"] == "Ready"
    )
    since = datetime.fromisoformat(ready["lastTransitionTime"])
    return (
        ready["status"] == "True"
        and since + _STABLE < datetime.now(UTC)
        and not node["spec"].get("unschedulable")
        and not any(taint["key"] == DELETION_TAINT for taint in node["spec"].get("taints", []))
    )


def _tolerates(tolerations: Iterable[Mapping[str, str]], taint: Mapping[str, str]) -> bool:
    return taint["effect"] == "PreferNoSchedule" or any(
        toleration.get("key") in (None, taint["key"])
        and toleration.get("effect") in (None, taint["effect"])
        and (
            toleration.get("operator") == "Exists"
            or toleration.get("value", "") == taint.get("value", "")
        )
        for toleration in tolerations
    )
