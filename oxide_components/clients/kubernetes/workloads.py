"""Read the DaemonSets, Deployments and StatefulSets of add-ons, and tell new pods from old ones."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from datetime import datetime
from math import ceil
from typing import Any, Final
from urllib.parse import quote

from .api import KubernetesApi
from .containers import Container
from .fields import json_object, number, parts, text
from .helm_history import NAMESPACE
from .kube_object import KubeObject
from .pod_status import PodStatus
from .volumes import PersistentVolumeClaim

_APPS: Final = "/apis/apps/v1"
_REVISION: Final = "deployment.kubernetes.io/revision"
_HASH: Final = "controller-revision-hash"

_SAFE_EVENTS: Final = ("FailedCreate", "FailedMount", "FailedCreatePodSandBox")
"""Events that explain a pod's absence. Others, such as a failed probe, can quote its output."""


@dataclass(frozen=True, kw_only=True)
class Template:
    """The current pod template of a workload."""

    creator: str
    """The UID of the object that creates its pods."""
    owners: Collection[str]
    """The UIDs of the objects that own pods of any template."""
    hash: str | None
    applied_at: datetime | None
    """When the workload last changed, by the API server's clock."""
    is_numbered: bool = True
    """Whether `Workload.version` counts it. With `Recreate`, the old pods have to end first."""


@dataclass(frozen=True)
class Pods:
    """The pods of a workload that have not ended, and those that a DaemonSet has not replaced."""

    current: list[PodStatus]
    outdated: list[PodStatus]
    """The pods of earlier templates, and those that are terminating."""
    template: Template

    @property
    def working(self) -> int:
        return sum(pod.is_working for pod in self.current)

    @property
    def nodes(self) -> set[str]:
        return {pod.node for pod in (*self.current, *self.outdated)}


class Workload(KubeObject):
    """A DaemonSet, Deployment or StatefulSet."""

    api_root = _APPS

    desired = number("spec.replicas", 1)
    ready = number("status.readyReplicas")
    containers = parts("spec.template.spec.containers", Container)
    _metadata = json_object("metadata")
    _spec = json_object("spec")
    _status = json_object("status")
    _strategy = json_object("spec.updateStrategy")

    @property
    def addon(self) -> str:
        """The name of its Helm release, or its own name if it has none."""
        return self.release_name or self.name

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"

    @property
    def is_observed(self) -> bool:
        """Whether its controller has seen the last change."""
        return bool(self._status.get("observedGeneration", 0) >= self._metadata["generation"])

    @property
    def is_new(self) -> bool:
        return bool(self._metadata["generation"] == 1)

    @property
    def version(self) -> str:
        """Changes with each rollout that the controller has observed, including a revert."""
        if self.kind == "Deployment":
            # A Deployment's generation also counts changes of its annotations.
            return f"{self.annotations.get(_REVISION)}/{self.desired}"
        return str(self._metadata["generation"])

    @property
    def strategy(self) -> str:
        """The type of its update strategy, or "paused" or "partitioned"."""
        if self._spec.get("paused"):
            return "paused"
        if (self._strategy.get("rollingUpdate") or {}).get("partition"):
            return "partitioned"
        return str(self._strategy["type"])

    @property
    def stops_pods_first(self) -> bool:
        limits = self._strategy.get("rollingUpdate") or {}
        return self.strategy == "Recreate" or limits.get("maxSurge") == 0

    @property
    def pods_at_once(self) -> int:
        """The number of stuck pods that can stop its rollout."""
        if self.kind != "DaemonSet":
            return 1
        limits = self._strategy.get("rollingUpdate") or {}
        limit = limits.get("maxSurge") or limits.get("maxUnavailable") or 1
        if isinstance(limit, str):
            return max(1, ceil(int(limit.removesuffix("%")) * self.desired / 100))
        return int(limit)

    def reloaded(self, api: KubernetesApi) -> Workload | None:
        return api.get(type(self), self.name, self.namespace)

    def template(self, api: KubernetesApi) -> Template:
        if self.kind == "Deployment":
            return self._deployment_template(api)
        template_hash = self._status.get("updateRevision")
        history = self._owned(api, self._path("controllerrevisions"), {self.uid})
        newest = max(history, key=lambda revision: int(revision["revision"]), default=None)
        if newest and self.kind == "DaemonSet":
            template_hash = newest["metadata"]["labels"][_HASH]
        applied_at = self._changed_at(newest["metadata"] if newest else {})
        return Template(
            creator=self.uid, owners={self.uid}, hash=template_hash, applied_at=applied_at
        )

    def _deployment_template(self, api: KubernetesApi) -> Template:
        replica_sets = self._owned(api, self._path("replicasets"), {self.uid})
        matching = (entry["metadata"] for entry in replica_sets if self._is_current(entry))
        current: Mapping[str, Any] = next(matching, {})
        return Template(
            creator=current.get("uid", self.uid),
            owners={entry["metadata"]["uid"] for entry in replica_sets},
            hash=None,
            applied_at=self._changed_at(current),
            is_numbered=bool(current),
        )

    def _is_current(self, replica_set: Mapping[str, Any]) -> bool:
        revision = replica_set["metadata"]["annotations"].get(_REVISION)
        has_template = _without_hash(replica_set["spec"]) == _without_hash(self._spec)
        return has_template and revision == self.annotations.get(_REVISION)

    def _changed_at(self, revision: Mapping[str, Any]) -> datetime | None:
        """A change that only removes fields, as many reverts do, shows only in the revision."""
        writes = [*self._metadata.get("managedFields", ()), *revision.get("managedFields", ())]
        times = [write.get("time") for write in writes if write.get("subresource") != "status"]
        return max(map(datetime.fromisoformat, filter(None, times)), default=None)

    def pods(self, api: KubernetesApi, template: Template, nodes: Collection[str]) -> Pods:
        """Omit pods on other nodes than `nodes`. They outlive a deleted Node by up to a minute."""
        pods = Pods(current=[], outdated=[], template=template)
        items = self._owned(api, self._path("pods", "/api/v1"), template.owners)
        owned = [PodStatus(item, api.now()) for item in items]
        for pod in sorted(owned, key=lambda pod: pod.has_ended):
            if pod.node and pod.node not in nodes:
                continue
            if pod.has_ended and (self.kind != "DaemonSet" or pod.node in pods.nodes):
                continue
            has_template = pod.metadata["labels"].get(_HASH) == template.hash
            if has_template and _is_owned(pod.raw, {template.creator}) and not pod.is_terminating:
                pods.current.append(pod)
            else:
                pods.outdated.append(pod)
        return pods

    def last_warning(self, api: KubernetesApi, uid: str) -> str | None:
        """Return the event that says why an object in its namespace cannot start a pod."""
        selector = quote(f"involvedObject.uid={uid}")
        events = api.items(f"{self._path('events', '/api/v1')}?fieldSelector={selector}")
        last = max(reversed(events), key=_time_of, default=None)
        if last and last.get("reason") in _SAFE_EVENTS:
            return f"{last['reason']}: {last.get('message')}"
        return None

    def _path(self, plural: str, root: str = _APPS) -> str:
        return f"{root}/namespaces/{self.namespace}/{plural}"

    def _owned(
        self, api: KubernetesApi, path: str, owners: Collection[str]
    ) -> list[dict[str, Any]]:
        labels = self._spec["selector"].get("matchLabels") or {}
        selector = quote(",".join(f"{key}={value}" for key, value in labels.items()))
        items = api.items(f"{path}?labelSelector={selector}")
        return [item for item in items if _is_owned(item, owners)]


class DaemonSet(Workload):
    plural = "daemonsets"

    desired = number("status.desiredNumberScheduled")
    ready = number("status.numberReady")


class Deployment(Workload):
    plural = "deployments"

    _strategy = json_object("spec.strategy")


class StatefulSet(Workload):
    plural = "statefulsets"

    claim_templates = parts("spec.volumeClaimTemplates", PersistentVolumeClaim)
    first_ordinal = number("spec.ordinals.start")
    claim_retention_when_scaled = text("spec.persistentVolumeClaimRetentionPolicy.whenScaled")


def system_workloads(api: KubernetesApi) -> list[Workload]:
    """Return the Deployments in kube-system, and all workloads of the Helm releases there."""
    deployments = api.all(Deployment, NAMESPACE)
    workloads: list[Workload] = [entry for entry in deployments if not _is_released(entry)]
    for kind in (DaemonSet, Deployment, StatefulSet):
        workloads += filter(_is_released, api.all(kind, labels="app.kubernetes.io/managed-by=Helm"))
    return workloads


def _without_hash(spec: Mapping[str, Any]) -> dict[str, Any]:
    """Return the pod template, without the label in which a ReplicaSet's differs."""
    metadata = spec["template"]["metadata"]
    labels = {**metadata["labels"], "pod-template-hash": None}
    return {**spec["template"], "metadata": {**metadata, "labels": labels}}


def _is_released(workload: Workload) -> bool:
    return workload.release_namespace == NAMESPACE


def _is_owned(raw: Mapping[str, Any], owners: Collection[str]) -> bool:
    return any(owner["uid"] in owners for owner in raw["metadata"].get("ownerReferences") or ())


def _time_of(event: Mapping[str, Any]) -> str:
    return str(event.get("lastTimestamp") or event["metadata"]["creationTimestamp"])
