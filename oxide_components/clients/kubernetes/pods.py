"""The Pod."""

from datetime import datetime
from decimal import Decimal
from functools import cached_property

from oxide_components.common.formats.quantities import amount

from .containers import Container, ContainerStatus
from .fields import Fields, flag, is_present, json_list, number, parts, text, text_map, timestamp
from .kube_object import KubeObject, qualified


class PodVolume(Fields):
    """An entry of a pod's `spec.volumes`."""

    name = text("name")
    host_path = text("hostPath.path")
    claim_name = text("persistentVolumeClaim.claimName")
    is_read_only_claim = flag("persistentVolumeClaim.readOnly")
    is_ephemeral = is_present("ephemeral")


class Pod(KubeObject):
    plural = "pods"

    node_name = text("spec.nodeName")
    """Empty until the pod is scheduled."""
    priority = number("spec.priority")
    containers = parts("spec.containers", Container)
    init_containers = parts("spec.initContainers", Container)
    requests = text_map("spec.resources.requests")
    """The requests of the pod as a whole, without those of its containers."""
    volumes = parts("spec.volumes", PodVolume)
    tolerations = json_list("spec.tolerations")
    node_selector = text_map("spec.nodeSelector")
    node_terms = json_list(
        "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms"
    )
    required_affinity = json_list(
        "spec.affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution"
    )
    required_anti_affinity = json_list(
        "spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution"
    )
    phase = text("status.phase")
    reason = text("status.reason")
    message = text("status.message")
    address = text("status.podIP")
    container_statuses = parts("status.containerStatuses", ContainerStatus)
    init_container_statuses = parts("status.initContainerStatuses", ContainerStatus)
    grace_period = number("metadata.deletionGracePeriodSeconds")
    grace_period_end = timestamp("metadata.deletionTimestamp")

    @property
    def is_finished(self) -> bool:
        """Whether the pod has succeeded or failed, so that it will not run again."""
        return self.phase in ("Succeeded", "Failed")

    @property
    def is_static(self) -> bool:
        return "kubernetes.io/config.mirror" in self.annotations

    @property
    def is_evictable(self) -> bool:
        """Whether a drain evicts the pod. It skips static and finished pods, and a DaemonSet's."""
        return not (self.is_static or self.has_owner("DaemonSet") or self.is_finished)

    @property
    def is_expendable(self) -> bool:
        """Whether the pod gives way to ordinary pods, as a placeholder for spare room does."""
        return self.priority < 0

    @property
    def controller_uid(self) -> str:
        """The UID of its controller, such as a ReplicaSet. Empty if it has none."""
        return self.controller.uid if self.controller else ""

    @property
    def workload(self) -> str | None:
        """The kind and name of its Deployment or StatefulSet, as kubectl takes them."""
        owner = self.controller
        revision = self.labels.get("pod-template-hash")
        if owner and owner.kind == "ReplicaSet" and revision:
            return f"deployment {owner.name.removesuffix(f'-{revision}')}"
        return f"statefulset {owner.name}" if owner and owner.kind == "StatefulSet" else None

    @property
    def names_its_node(self) -> bool:
        """Whether the pod was created with a `nodeName`. A binding has no field manager."""
        specs = (entry.get("fieldsV1", {}).get("f:spec", {}) for entry in self.managed_fields)
        return any("f:nodeName" in spec for spec in specs)

    @cached_property
    def is_ready(self) -> bool:
        """A pod that is terminating or finished can still have the condition Ready."""
        return self.has_condition("Ready") and not (self.is_terminating or self.is_finished)

    @property
    def readiness_changed_at(self) -> datetime:
        """When the condition Ready last changed, or else when the pod was created."""
        ready = self.condition("Ready")
        return (ready.changed_at if ready else None) or self.created_at

    @cached_property
    def scheduling_failure(self) -> str | None:
        """The scheduler's reason why the pod has no node, if it has given one."""
        scheduled = self.condition("PodScheduled")
        if scheduled is None or scheduled.status != "False":
            return None
        message = scheduled.message.partition(" preemption:")[0]
        return f"{scheduled.reason}: {message.rstrip('.,')}"

    @property
    def is_unschedulable(self) -> bool:
        """A pod that waits for a scheduling gate, or for the scheduler's first attempt, is not."""
        is_rejected = (self.scheduling_failure or "").startswith("Unschedulable:")
        return is_rejected and not self.is_terminating

    @property
    def is_held_by_spread(self) -> bool:
        """Whether a node has room for the pod, but would violate its spread constraints."""
        return "topology spread constraints" in (self.scheduling_failure or "")

    @property
    def awaits_volume(self) -> bool:
        """Whether the scheduler waits for one of its PVCs to be bound."""
        return "pod has unbound" in (self.scheduling_failure or "")

    @property
    def lacks_claim(self) -> bool:
        """Whether the scheduler has not found one of its PVCs."""
        failure = self.scheduling_failure or ""
        return "persistentvolumeclaim " in failure and " not found" in failure

    def request(self, resource: str) -> Decimal:
        """Return the least that the scheduler reserves for the pod."""

        def request_of(part: Pod | Container) -> Decimal:
            return amount(part.requests.get(resource, "0"))

        sidecars = [container for container in self.init_containers if container.is_sidecar]
        running = sum(map(request_of, [*self.containers, *sidecars]), Decimal())
        return max(running, request_of(self), *map(request_of, self.init_containers))

    @property
    def writable_volumes(self) -> list[PodVolume]:
        mounts = [*container.mounts for container in [*self.init_containers, *self.containers]]
        names = {mount.name for mount in mounts if not mount.is_read_only}
        return [
            volume
            for volume in self.volumes
            if volume.name in names and not volume.is_read_only_claim
        ]

    @cached_property
    def claims(self) -> set[str]:
        """The `namespace/name` of each PVC that the pod uses, except ephemeral ones."""
        names = (volume.claim_name for volume in self.volumes)
        return {qualified(self.namespace, name) for name in names if name}

    @cached_property
    def ephemeral_claims(self) -> set[str]:
        """The `namespace/name` of each PVC that Kubernetes creates and deletes with the pod."""
        names = (volume.name for volume in self.volumes if volume.is_ephemeral)
        return {f"{self.qualified_name}-{name}" for name in names}
