"""Node objects of Kubernetes: what they tell of a node, and nothing of their JSON."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from oxide_components.facts.naming import NOT_A_LOAD_BALANCER_TARGET

CORDONED: Final = "oxide/cordoned"
"""Annotation of a node that Oxide has cordoned. A node that is cordoned without it stays so, whatever is done to it."""

CHANGING: Final = "oxide/change"
"""Annotation of a node whose change has started and has not finished."""

TAINTS: Final = "oxide/taints"
"""Annotation with the taints that Oxide last set on a node, as `key:effect` with commas between."""

BY_OXIDE: Final = "oxide"
"""Value of the label on a node that Oxide has taken out of the load balancers. With any other value the label is a person's."""

NETWORK_NOT_READY: Final = "node.cilium.io/agent-not-ready"
"""Taint that Cilium's operator keeps on a node where Cilium's agent does not run, also where the kubelet is Ready already."""

_SYSTEM_NAME = re.compile(r"^Talos \((v[^)]+)\)$")
"""How Talos names itself in Node objects."""


@dataclass
class KubeNode:
    """One Node object, as it was when it was read. Texts that it does not have are empty."""

    raw: Mapping[str, Any]

    def __post_init__(self) -> None:
        metadata = self.raw.get("metadata") or {}
        self.name: str = metadata.get("name", "")
        self.labels: Mapping[str, str] = metadata.get("labels") or {}
        self.version: str = metadata.get("resourceVersion", "")
        """What is different after every change of the object."""
        self.is_marked = CORDONED in (metadata.get("annotations") or {})
        """Whether it carries Oxide's mark. `kubectl uncordon` leaves that behind."""

        self.change: str = (metadata.get("annotations") or {}).get(CHANGING, "")
        self.own_taints: str = (metadata.get("annotations") or {}).get(TAINTS, "")

        self._spec = self.raw.get("spec") or {}
        self.is_cordoned = bool(self._spec.get("unschedulable"))
        self.taints: Sequence[Mapping[str, Any]] = self._spec.get("taints") or ()
        self.provider_id: str = self._spec.get("providerID") or ""
        """What the cloud controller calls its server, once it knows the node."""

        self._status = self.raw.get("status") or {}
        self.internal_address = next(iter(self.addresses("InternalIP")), "")
        self.is_ready: bool = ready_condition(self.raw).get("status") == "True"
        self.reported_at: str | None = ready_condition(self.raw).get("lastHeartbeatTime")
        """When its kubelet has last reported its state: as soon as it is up, then every few minutes."""

        reported = self._status.get("nodeInfo") or {}
        self.boot_id: str = reported.get("bootID", "")
        self.kubelet_version: str = reported.get("kubeletVersion", "")
        system = _SYSTEM_NAME.search(reported.get("osImage", ""))
        self.talos_version = system[1] if system else None
        """As its kubelet has reported it, such as v1.13.9."""

    @property
    def is_left_out(self) -> bool:
        """Whether Oxide has kept something away from it, pods or the requests of load balancers."""
        return self.is_marked or self.labels.get(NOT_A_LOAD_BALANCER_TARGET) == BY_OXIDE

    @property
    def is_taken_out(self) -> bool:
        """Whether Oxide has cordoned it, and it still is."""
        return self.is_marked and self.is_cordoned

    def addresses(self, *kinds: str) -> list[str]:
        """Those of these kinds, such as InternalIP."""
        found = self._status.get("addresses") or ()
        return [str(one["address"]) for one in found if one["type"] in kinds]

    @property
    def not_ready_for(self) -> float:
        """Seconds since it stopped being Ready; none for one that looks Ready or tells no time."""
        since = ready_condition(self.raw).get("lastTransitionTime")
        if self.is_ready or not since:
            return 0.0
        return (datetime.now(UTC) - datetime.fromisoformat(since)).total_seconds()

    @property
    def awaits_cni(self) -> bool:
        """Whether its kubelet reports, and is not Ready only because no CNI plugin runs yet."""
        return "NetworkPluginNotReady" in ready_condition(self.raw).get("message", "")

    @property
    def no_network_reason(self) -> str | None:
        """None where its pods have a network, else why they have none, in one line."""
        if any(taint.get("key") == NETWORK_NOT_READY for taint in self.taints):
            return f"its Cilium agent is not up (taint {NETWORK_NOT_READY})"
        return None


def not_ready_reason(node: KubeNode | None) -> str | None:
    """None for a Ready node, else why it is not, in one line."""
    if node is None:
        return "has not joined the cluster"
    if not (ready := ready_condition(node.raw)):
        return "has not reported its state"
    return None if node.is_ready else f"not ready: {ready.get('message') or ready.get('reason')}"


def ready_condition(thing: Mapping[str, Any]) -> Mapping[str, Any]:
    """The Ready condition of a Node object or a pod; empty where there is none."""
    conditions = (thing.get("status") or {}).get("conditions") or ()
    return next((one for one in conditions if one.get("type") == "Ready"), {})


def claims_of(pod: Mapping[str, Any]) -> set[tuple[str, str]]:
    """Namespace and name of each claim of a pod that outlives it."""
    return {
        (pod["metadata"]["namespace"], volume["persistentVolumeClaim"]["claimName"])
        for volume in pod.get("spec", {}).get("volumes") or ()
        if "persistentVolumeClaim" in volume
    }
