"""Query the workloads of Cilium and the add-ons, kubelet certificates and scheduled backups."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.helm_history import NAMESPACE, HelmHistory
from oxide_components.clients.kubernetes.kinds import CertificateSigningRequest, CronJob, Job
from oxide_components.clients.kubernetes.kube_object import KubeObject
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.release_objects import (
    ReleaseObject,
    looked_up,
    release_objects,
)
from oxide_components.clients.kubernetes.workloads import Workload
from oxide_components.commands.output.streams import publishable
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.common.facts.naming import ETCD_BACKUP

RELEASE: Final = "Helm release"

_APPROVAL_TIME: Final = timedelta(minutes=1)

_SETTLING_TIME: Final = timedelta(minutes=1)
"""A restarted controller manager or scheduler alone waits 15 seconds or more for its lease."""


@dataclass(frozen=True, kw_only=True)
class Component:
    """
    The status of one workload of Cilium or an add-on, such as a DaemonSet.

    If `exists` is false, this describes something that is missing instead: a Helm release, or a
    Kubernetes object of any kind.
    """

    kind: str
    name: str
    namespace: str = NAMESPACE
    release: str = ""
    """
    The name of the Helm release that the object belongs to. Empty for an object that Pulumi manages
    directly.
    """
    exists: bool = False
    ready: int = 0
    desired: int = 0
    version: str = ""
    """The image tag of the workload's first container."""


@dataclass(frozen=True, kw_only=True)
class Backups:
    """The status of the etcd backup CronJob."""

    last_success: str | None
    is_suspended: bool
    failure: str
    """The error of the last backup job. Empty if it did not fail."""


def components_of(cluster: RecordedCluster, api: KubernetesApi) -> Iterator[Component]:
    for release in cluster.enabled_releases:
        if revision := HelmHistory(api, release).newest():
            yield from _workloads_and_missing(api, release_objects(api, release, revision))
        else:
            yield Component(kind=RELEASE, name=release)
    manifests = [*map(KubeObject, cluster.manifests)]
    yield from _workloads_and_missing(api, looked_up(api, "", manifests))


def _workloads_and_missing(
    api: KubernetesApi, objects: Sequence[ReleaseObject]
) -> Iterator[Component]:
    for expected in objects:
        component = Component(
            kind=expected.manifest.kind,
            name=expected.manifest.name,
            namespace=expected.manifest.namespace or NAMESPACE,
            release=expected.release,
        )
        if expected.live is None:
            yield component
        elif isinstance(workload := expected.live, Workload):
            yield replace(
                component,
                exists=True,
                ready=_ready_pods(api, component.namespace, workload),
                desired=workload.desired,
                version=publishable(next((entry.image_tag for entry in workload.containers), "")),
            )


def _ready_pods(api: KubernetesApi, namespace: str, workload: Workload) -> int:
    """The workload's status is outdated while no controller manager holds the lease."""
    has_plain_selector = workload.selector and not workload.has_selector_expressions
    if workload.ready >= workload.desired or not has_plain_selector:
        return workload.ready
    pods = api.all(Pod, namespace, labels=workload.selector)
    return max(workload.ready, sum(pod.is_ready for pod in pods))


def is_settling(api: KubernetesApi) -> bool:
    """Return whether a system pod has just been created, started or stopped, as in an update."""
    pods = api.all(Pod, NAMESPACE)
    recently = datetime.now(UTC) - _SETTLING_TIME
    return any(pod.readiness_changed_at > recently for pod in pods)


def uncertified_nodes(api: KubernetesApi) -> list[str]:
    """Return the nodes whose requests for a kubelet serving certificate have not been answered."""
    signer = "spec.signerName=kubernetes.io/kubelet-serving"
    requests = api.all(CertificateSigningRequest, fields=signer)
    waiting: dict[str, datetime] = {}
    for request in sorted(requests, key=lambda request: request.created_at):
        node = request.username.removeprefix("system:node:")
        if request.is_issued:
            waiting.pop(node, None)
        else:
            waiting.setdefault(node, request.created_at)
    overdue = datetime.now(UTC) - _APPROVAL_TIME
    return sorted(node for node, since in waiting.items() if since < overdue)


def backups_of(api: KubernetesApi) -> Backups | None:
    """Return the status of the etcd backup CronJob, or None if there is no such CronJob."""
    label = f"app.kubernetes.io/name={ETCD_BACKUP}"
    schedules = api.all(CronJob, NAMESPACE, labels=label)
    if not schedules:
        return None
    pods = api.all(Pod, NAMESPACE, labels=label)
    return Backups(
        last_success=schedules[0].last_success or None,
        is_suspended=schedules[0].is_suspended,
        failure=_failure(api.all(Job, NAMESPACE, labels=label), pods),
    )


def _failure(jobs: Sequence[Job], pods: Sequence[Pod]) -> str:
    """Return the last job's error in one line, or an empty string if it did not fail."""
    last = max(jobs, key=lambda job: job.created_at, default=None)
    # The Job's conditions also count as a sign of failure, because a Job that exceeded its deadline
    # has no failed pod left.
    if last is None or last.has_succeeded or not (last.has_failed_pod or last.conditions):
        return ""
    own = (pod for pod in pods if any(owner.name == last.name for owner in pod.owners))
    containers = [*pod.container_statuses for pod in own]
    reasons = [condition.message for condition in last.conditions]
    reasons += [container.terminated.message for container in containers if container.terminated]
    known = [reason.strip() for reason in reasons if reason.strip()]
    return known[-1].splitlines()[-1] if known else "the cause is unknown"
