"""
The node that the cluster autoscaler expects of a pool.

It makes a server only if a waiting pod would fit there, and while a pool is empty, it knows of its nodes what stands here. What it adds
itself is in `TemplateNodeInfo` of cluster-autoscaler/cloudprovider/hetzner in kubernetes/autoscaler.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from oxide_components.engine.properties import record
from oxide_components.facts.hetzner_limits import Architecture
from oxide_components.facts.kubernetes_labels import argument_entries
from oxide_components.formats.paths import as_text, find, value_at
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.settings import WorkerPoolConfig
from oxide_components.talos.config_diff import documents_by_name, taints_of

ARCHITECTURES: Final[Mapping[Architecture, str]] = {"x86": "amd64", "arm": "arm64"}
"""Names that Go, and so Kubernetes, has for them."""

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
Zone of the nodes in each location; in others it is the location itself.

Source: internal/legacydatacenter of hetznercloud/hcloud-cloud-controller-manager, August 2026.
"""

_NO_ZONE: Final = "env.HCLOUD_INSTANCES_ZONE_LABEL_ENABLED.value"
"""Value of the cloud controller's chart with which nodes get no zone."""


@record
class ExpectedNode:
    """What decides which pods a new node takes, but for its host name, which the autoscaler makes up."""

    labels: Mapping[str, str]
    taints: Sequence[Mapping[str, str]] = ()
    """Each with key, value and effect."""


def expected_node(
    config: ClusterConfig, pool: WorkerPoolConfig, machine_config: str
) -> dict[str, Any]:
    """What a new node of a pool will be like, as `ExpectedNode` is written."""
    taints = taints_of(machine_config)
    return {
        "labels": _labels(config, pool, machine_config),
        "taints": [{"key": key, "value": value, "effect": effect} for key, value, effect in taints],
    }


def _labels(config: ClusterConfig, pool: WorkerPoolConfig, machine_config: str) -> dict[str, str]:
    architecture = ARCHITECTURES[pool.architecture]
    found = {
        # By the kubelet, and by Kubernetes under the old names.
        "kubernetes.io/os": "linux",
        "beta.kubernetes.io/os": "linux",
        "kubernetes.io/arch": architecture,
        "beta.kubernetes.io/arch": architecture,
        # By Hetzner's controllers.
        **dict.fromkeys(TYPE_LABELS, pool.server_type),
        "topology.kubernetes.io/region": pool.location,
        "failure-domain.beta.kubernetes.io/region": pool.location,
        "instance.hetzner.cloud/provided-by": "cloud",
        "csi.hetzner.cloud/location": pool.location,
        # By Talos. Only a node knows the versions of its extensions.
        **{f"extensions.talos.dev/{one.rpartition('/')[2]}": "" for one in config.talos.extensions},
    }
    controller = config.addons.cloud_controller
    switch = find(controller.values, _NO_ZONE) if controller else None
    if switch is None or as_text(switch[1]) != "false":
        zone = _DATACENTERS.get(pool.location, pool.location)
        found["topology.kubernetes.io/zone"] = zone
        found["failure-domain.beta.kubernetes.io/zone"] = zone
    machine = documents_by_name(machine_config).get("", {})
    given = value_at(machine, "machine.nodeLabels")
    found |= given if isinstance(given, Mapping) else {}
    # A kubelet registers with these, and Talos changes no label that the node has already.
    for entry in argument_entries(value_at(machine, "machine.kubelet.extraArgs.node-labels")):
        key, _, value = entry.partition("=")
        found[key] = value
    return {key: str(value) for key, value in found.items()}
