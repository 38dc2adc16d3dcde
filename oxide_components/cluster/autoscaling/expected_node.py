"""
Compute the labels and taints that new nodes of an autoscaled pool will have.

The cluster autoscaler creates a server only if a pending pod could be scheduled on it. If a pool is
empty, the autoscaler has no node to inspect, and decides by the labels and taints computed here.
For the labels that the autoscaler adds itself, see `TemplateNodeInfo` in
cluster-autoscaler/cloudprovider/hetzner of kubernetes/autoscaler.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from oxide_components.cluster.machine_config.config_diff import documents_by_name, taint_objects
from oxide_components.common.facts.hetzner_limits import Architecture
from oxide_components.common.facts.kubernetes_labels import argument_entries
from oxide_components.common.formats.paths import as_text, find, value_at
from oxide_components.engine.properties import record
lazy from oxide_components.settings.cluster_config import ClusterConfig
lazy from oxide_components.settings.schema.settings import WorkerPoolConfig

ARCHITECTURES: Final[Mapping[Architecture, str]] = {"x86": "amd64", "arm": "arm64"}
"""Maps Hetzner's architecture names to those of Go and Kubernetes."""

TYPE_LABELS: Final = ("node.kubernetes.io/instance-type", "beta.kubernetes.io/instance-type")

_DATACENTERS: Final = {
    "nbg1": "nbg1-dc3",
    "hel1": "hel1-dc2",
    "fsn1": "fsn1-dc14",
    "ash": "ash-dc1",
    "hil": "hil-dc1",
    "sin": "sin-dc1",
}
"""
The value of the node label `topology.kubernetes.io/zone` in each Hetzner location. In a location
that is not listed, the label's value is the location's name.

Source: internal/legacydatacenter of hetznercloud/hcloud-cloud-controller-manager, August 2026.
"""

_NO_ZONE: Final = "env.HCLOUD_INSTANCES_ZONE_LABEL_ENABLED.value"
"""
The path of the Helm value that, if set to false, stops the cloud controller from setting the zone
label on nodes.
"""


@record
class ExpectedNode:
    """
    The labels and taints that a new node of an autoscaled pool will have.

    The label `kubernetes.io/hostname` is not included, because the autoscaler generates a node's
    name only when it creates the server.
    """

    labels: Mapping[str, str]
    taints: Sequence[Mapping[str, str]] = ()
    """The node's taints, each with `key`, `value` and `effect`."""


def expected_node(
    config: ClusterConfig, pool: WorkerPoolConfig, machine_config: str
) -> dict[str, Any]:
    """Return the labels and taints of a pool's new nodes, as a serialized `ExpectedNode`."""
    return {
        "labels": _labels(config, pool, machine_config),
        "taints": taint_objects(machine_config),
    }


def _labels(config: ClusterConfig, pool: WorkerPoolConfig, machine_config: str) -> dict[str, str]:
    architecture = ARCHITECTURES[pool.architecture]
    labels = {
        # Set by the kubelet. Kubernetes adds the beta names.
        "kubernetes.io/os": "linux",
        "beta.kubernetes.io/os": "linux",
        "kubernetes.io/arch": architecture,
        "beta.kubernetes.io/arch": architecture,
        # Set by Hetzner's cloud controller and CSI driver.
        **dict.fromkeys(TYPE_LABELS, pool.server_type),
        "topology.kubernetes.io/region": pool.location,
        "failure-domain.beta.kubernetes.io/region": pool.location,
        "instance.hetzner.cloud/provided-by": "cloud",
        "csi.hetzner.cloud/location": pool.location,
        # Set by Talos. The values are the extensions' versions, which only a node knows.
        **{
            f"extensions.talos.dev/{extension.rpartition('/')[2]}": ""
            for extension in config.talos.extensions
        },
    }
    controller = config.addons.cloud_controller
    switch = find(controller.values, _NO_ZONE) if controller else None
    if switch is None or as_text(switch[1]) != "false":
        zone = _DATACENTERS.get(pool.location, pool.location)
        labels["topology.kubernetes.io/zone"] = zone
        labels["failure-domain.beta.kubernetes.io/zone"] = zone
    machine = documents_by_name(machine_config).get("", {})
    given = value_at(machine, "machine.nodeLabels")
    labels |= given if isinstance(given, Mapping) else {}
    # These labels win: the kubelet registers with them, and Talos never overwrites a label.
    for entry in argument_entries(value_at(machine, "machine.kubelet.extraArgs.node-labels")):
        key, _, value = entry.partition("=")
        labels[key] = value
    return {key: str(value) for key, value in labels.items()}
