"""The Node, and the marks that Oxide sets on it."""

import re
from datetime import UTC, datetime
from typing import Final

from oxide_components.common.facts.image_factory import VIRTUAL_EXTENSIONS
from oxide_components.common.facts.naming import NOT_A_LOAD_BALANCER_TARGET

from .fields import flag, json_list, text, text_map, texts
from .kube_object import Condition, KubeObject

CORDONED: Final = "oxide/cordoned"
"""Annotation on a node that Oxide has cordoned. Oxide uncordons only nodes that have it."""

CHANGING: Final = "oxide/change"
"""Annotation on a node whose update has started but not finished."""

TAINTS: Final = "oxide/taints"
"""Annotation that lists the taints that Oxide last set on a node, as comma-separated
`key:effect`.
"""

BY_OXIDE: Final = "oxide"
"""
The value that Oxide sets for the Node label
`node.kubernetes.io/exclude-from-external-load-balancers`. If a user had set it to `false`, the
value is `oxide-false`, so that Oxide can restore it.
"""

_FALSE: Final = ("false", "False", "FALSE", "f", "F", "0")
"""The label values that Kubernetes parses as false."""

NETWORK_NOT_READY: Final = "node.cilium.io/agent-not-ready"
"""
Taint that Cilium's operator sets while a node's Cilium agent is down. The node may still be Ready.
"""

UNSCHEDULABLE: Final = "node.kubernetes.io/unschedulable"
"""Key of the taint of every cordoned node."""

_EXTENSION: Final = "extensions.talos.dev/"

_SYSTEM_NAME = re.compile(r"^Talos \((v[^)]+)\)$")
"""Extracts the Talos version from a Node's `osImage`."""


class KubeNode(KubeObject):
    """A Node object."""

    plural = "nodes"

    is_cordoned = flag("spec.unschedulable")
    taints = json_list("spec.taints")
    provider_id = text("spec.providerID")
    """The server's ID, such as `hcloud://123`, once the cloud controller has set it."""
    allocatable = text_map("status.allocatable")
    volumes_in_use = texts("status.volumesInUse")
    boot_id = text("status.nodeInfo.bootID")
    system_uuid = text("status.nodeInfo.systemUUID")
    kubelet_version = text("status.nodeInfo.kubeletVersion")
    _os_image = text("status.nodeInfo.osImage")
    _addresses = json_list("status.addresses")

    @property
    def readiness(self) -> Condition:
        """The condition Ready, which is empty until the kubelet has reported it."""
        return self.condition("Ready") or Condition({})

    @property
    def is_ready(self) -> bool:
        return self.has_condition("Ready")

    @property
    def reported_at(self) -> str | None:
        """
        Time at which the kubelet last reported the node's status. The kubelet reports when it
        starts, and then every few minutes.
        """
        return self.readiness.reported_at or None

    @property
    def talos_version(self) -> str | None:
        """The Talos version that the kubelet reports, such as v1.13.9."""
        system = _SYSTEM_NAME.search(self._os_image)
        return system[1] if system else None

    @property
    def internal_address(self) -> str:
        return next(iter(self.addresses("InternalIP")), "")

    @property
    def change(self) -> str:
        return self.annotations.get(CHANGING, "")

    @property
    def own_taints(self) -> str:
        return self.annotations.get(TAINTS, "")

    def has_taint(self, key: str) -> bool:
        return any(taint.get("key") == key for taint in self.taints)

    @property
    def has_cordon_annotation(self) -> bool:
        """
        Whether the node has the `oxide/cordoned` annotation. `kubectl uncordon` does not remove it,
        so the node may no longer be cordoned.
        """
        return CORDONED in self.annotations

    @property
    def needs_restoring(self) -> bool:
        """Whether Oxide took the node out of service and has not fully returned it."""
        return self.has_cordon_annotation or self.is_excluded_by_oxide

    @property
    def is_excluded_by_oxide(self) -> bool:
        value = self.labels.get(NOT_A_LOAD_BALANCER_TARGET)
        return value in (BY_OXIDE, *(f"{BY_OXIDE}-{text}" for text in _FALSE))

    @property
    def is_balancer_target(self) -> bool:
        """Whether the cloud controller may add the node to the load balancers of Services."""
        return self.labels.get(NOT_A_LOAD_BALANCER_TARGET, "false") in _FALSE

    @property
    def is_cordoned_by_oxide(self) -> bool:
        """Whether the node is currently cordoned by Oxide."""
        return self.has_cordon_annotation and self.is_cordoned

    @property
    def cordoned_at(self) -> datetime | None:
        times = (taint.get("timeAdded") for taint in self.taints if taint["key"] == UNSCHEDULABLE)
        since = next(times, None)
        return datetime.fromisoformat(since) if since else None

    def addresses(self, *kinds: str) -> list[str]:
        """Return the node's addresses of the given types, such as InternalIP."""
        return [str(address["address"]) for address in self._addresses if address["type"] in kinds]

    @property
    def not_ready_since(self) -> datetime | None:
        return None if self.is_ready else self.readiness.changed_at

    def is_newer_than(self, moment: datetime) -> bool:
        return self.created_at >= moment

    @property
    def extensions(self) -> set[str]:
        """Talos lists an extension as a label, or as an annotation if its version is too long."""
        keys = [*self.labels, *self.annotations]
        names = {key.removeprefix(_EXTENSION) for key in keys if key.startswith(_EXTENSION)}
        return names - VIRTUAL_EXTENSIONS

    @property
    def server(self) -> str:
        """The ID or else the name of its server, as the `hcloud` CLI takes it."""
        return self.provider_id.removeprefix("hcloud://") or self.name

    @property
    def not_ready_for(self) -> float:
        """Seconds since the node stopped being Ready. 0 if it is Ready or the time is unknown."""
        since = self.not_ready_since
        return (datetime.now(UTC) - since).total_seconds() if since else 0.0

    @property
    def awaits_cni(self) -> bool:
        """Whether the node is NotReady because no CNI plugin is running yet."""
        return "NetworkPluginNotReady" in self.readiness.message

    @property
    def no_network_reason(self) -> str | None:
        """The reason why the node's pods have no network, or None if they have one."""
        if self.has_taint(NETWORK_NOT_READY):
            return f"its Cilium agent is not up (taint {NETWORK_NOT_READY})"
        return None


def not_ready_reason(node: KubeNode | None) -> str | None:
    """Return a one-line reason why the node is not Ready, or None if it is."""
    if node is None:
        return "has not joined the cluster"
    if not (ready := node.condition("Ready")):
        return "has not reported its state"
    return None if node.is_ready else f"not ready: {ready.message or ready.reason}"
