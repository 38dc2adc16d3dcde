"""Find the workloads of add-ons and their pods, and tell new pods from old ones."""

from collections.abc import Collection
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from .api import KubernetesApi
from .helm_history import NAMESPACE
from .kinds import Event
from .kube_object import KubeObject
from .pod_status import is_working, target_node
from .pods import Pod
from .workloads import (
    TEMPLATE_HASH,
    WORKLOADS,
    ControllerRevision,
    Deployment,
    ReplicaSet,
    StatefulSet,
    Workload,
)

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

    current: list[Pod]
    outdated: list[Pod]
    """The pods of earlier templates, and those that are terminating."""
    template: Template
    listed_at: datetime

    @property
    def working(self) -> int:
        return sum(is_working(pod, self.listed_at) for pod in self.current)

    @property
    def nodes(self) -> set[str]:
        return {target_node(pod) for pod in (*self.current, *self.outdated)}


def system_workloads(api: KubernetesApi) -> list[Workload]:
    """Return the Deployments in kube-system, and all workloads of the Helm releases there."""
    deployments = api.all(Deployment, NAMESPACE)
    workloads: list[Workload] = [entry for entry in deployments if not _is_released(entry)]
    for kind in WORKLOADS.values():
        workloads += filter(_is_released, api.all(kind, labels="app.kubernetes.io/managed-by=Helm"))
    return workloads


def current_template(api: KubernetesApi, workload: Workload) -> Template:
    if isinstance(workload, Deployment):
        replica_sets = _owned(api, workload, ReplicaSet, {workload.uid})
        current = next(filter(workload.is_rolling_out, replica_sets), None)
        return Template(
            creator=(current or workload).uid,
            owners={replica_set.uid for replica_set in replica_sets},
            hash=None,
            applied_at=workload.changed_at(current),
            is_numbered=current is not None,
        )
    history = _owned(api, workload, ControllerRevision, {workload.uid})
    newest = max(history, key=lambda entry: entry.revision, default=None)
    newest_hash = newest.labels.get(TEMPLATE_HASH) if newest else None
    return Template(
        creator=workload.uid,
        owners={workload.uid},
        hash=workload.template_hash if isinstance(workload, StatefulSet) else newest_hash,
        applied_at=workload.changed_at(newest),
    )


def pods_of(
    api: KubernetesApi, workload: Workload, template: Template, nodes: Collection[str]
) -> Pods:
    """Omit pods on other nodes than `nodes`. They outlive a deleted Node by up to a minute."""
    owned = _owned(api, workload, Pod, template.owners)
    pods = Pods(current=[], outdated=[], template=template, listed_at=api.now())
    for pod in sorted(owned, key=lambda pod: pod.is_finished):
        node = target_node(pod)
        if node and node not in nodes:
            continue
        if pod.is_finished and (workload.kind != "DaemonSet" or node in pods.nodes):
            continue
        has_template = pod.labels.get(TEMPLATE_HASH) == template.hash
        if has_template and _is_owned(pod, {template.creator}) and not pod.is_terminating:
            pods.current.append(pod)
        else:
            pods.outdated.append(pod)
    return pods


def last_warning(api: KubernetesApi, namespace: str, uid: str) -> str | None:
    """Return the event that says why an object cannot start a pod."""
    events = api.all(Event, namespace, fields=f"involvedObject.uid={uid}")
    last = max(reversed(events), key=lambda event: event.last_seen_at, default=None)
    return f"{last.reason}: {last.message}" if last and last.reason in _SAFE_EVENTS else None


def _owned[T: KubeObject](
    api: KubernetesApi, workload: Workload, kind: type[T], owners: Collection[str]
) -> list[T]:
    selected = api.all(kind, workload.namespace, labels=workload.selector)
    return [entry for entry in selected if _is_owned(entry, owners)]


def _is_released(workload: Workload) -> bool:
    return workload.release_namespace == NAMESPACE


def _is_owned(entry: KubeObject, owners: Collection[str]) -> bool:
    return any(owner.uid in owners for owner in entry.owners)
