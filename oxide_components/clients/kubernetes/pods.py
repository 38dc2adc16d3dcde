"""The Pod."""

from datetime import datetime
from functools import cached_property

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
