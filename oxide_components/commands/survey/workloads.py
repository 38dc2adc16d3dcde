"""Query the workloads of Cilium and the add-ons, kubelet certificates and scheduled backups."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.helm_history import NAMESPACE, HelmHistory
from oxide_components.clients.kubernetes.objects import ready_condition
from oxide_components.clients.kubernetes.release_objects import (
    WORKLOADS,
    ReleaseObject,
    looked_up,
    ready_pods,
    release_objects,
)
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
    yield from _workloads_and_missing(api, looked_up(api, "", cluster.manifests))


def _workloads_and_missing(
    api: KubernetesApi, objects: Sequence[ReleaseObject]
) -> Iterator[Component]:
    for expected in objects:
        if expected.kind in WORKLOADS or expected.live is None:
            yield _component(api, expected.manifest, expected.live, expected.release)


def _component(
    api: KubernetesApi, wanted: Mapping[str, Any], live: Mapping[str, Any] | None, release: str
) -> Component:
    namespace = wanted["metadata"].get("namespace") or NAMESPACE
    ready, desired = ready_pods(live) if live else (0, 0)
    if live and ready < desired:
        # The workload's status is outdated while no controller manager holds the lease.
        ready = max(ready, _count_ready_pods(api, namespace, live))
    pod = ((live or {}).get("spec", {}).get("template") or {}).get("spec") or {}
    image = next((container.get("image", "") for container in pod.get("containers", ())), "")
    return Component(
        kind=wanted["kind"],
        name=wanted["metadata"]["name"],
        namespace=namespace,
        release=release,
        exists=live is not None,
        ready=ready,
        desired=desired,
        version=publishable(image.partition("@")[0].rpartition("/")[2].partition(":")[2]),
    )


def _count_ready_pods(api: KubernetesApi, namespace: str, workload: Mapping[str, Any]) -> int:
    """Return 0 unless the workload selects its pods by plain labels."""
    selector = workload["spec"].get("selector") or {}
    if selector.keys() != {"matchLabels"}:
        return 0
    pods = [
        pod
        for pod in api.items(f"/api/v1/namespaces/{namespace}/pods")
        if selector["matchLabels"].items() <= (pod["metadata"].get("labels") or {}).items()
        and not pod["metadata"].get("deletionTimestamp")
        and ready_condition(pod).get("status") == "True"
    ]
    return len(pods)


def is_settling(api: KubernetesApi) -> bool:
    """Return whether a system pod has just been created, started or stopped, as in an update."""
    times = [
        ready_condition(pod).get("lastTransitionTime") or pod["metadata"].get("creationTimestamp")
        for pod in api.items(f"/api/v1/namespaces/{NAMESPACE}/pods")
    ]
    recently = datetime.now(UTC) - _SETTLING_TIME
    return any(datetime.fromisoformat(time) > recently for time in times if time)


def uncertified_nodes(api: KubernetesApi) -> list[str]:
    """Return the nodes whose requests for a kubelet serving certificate have not been answered."""
    selector = "fieldSelector=spec.signerName%3Dkubernetes.io%2Fkubelet-serving"
    requests = api.items(f"/apis/certificates.k8s.io/v1/certificatesigningrequests?{selector}")
    waiting: dict[str, str] = {}
    by_age = sorted(requests, key=lambda request: str(request["metadata"]["creationTimestamp"]))
    for request in by_age:
        node = request["spec"].get("username", "").removeprefix("system:node:")
        if (request.get("status") or {}).get("certificate"):
            waiting.pop(node, None)
        else:
            waiting.setdefault(node, request["metadata"]["creationTimestamp"])
    overdue = datetime.now(UTC) - _APPROVAL_TIME
    return sorted(
        node for node, since in waiting.items() if datetime.fromisoformat(since) < overdue
    )


def backups_of(api: KubernetesApi) -> Backups | None:
    """Return the status of the etcd backup CronJob, or None if there is no such CronJob."""
    batch = f"/apis/batch/v1/namespaces/{NAMESPACE}"
    label = f"?labelSelector=app.kubernetes.io%2Fname%3D{ETCD_BACKUP}"
    schedules = api.items(f"{batch}/cronjobs{label}")
    if not schedules:
        return None
    pods = api.items(f"/api/v1/namespaces/{NAMESPACE}/pods{label}")
    return Backups(
        last_success=(schedules[0].get("status") or {}).get("lastSuccessfulTime"),
        is_suspended=bool(schedules[0]["spec"].get("suspend")),
        failure=_failure(api.items(f"{batch}/jobs{label}"), pods),
    )


def _failure(jobs: Sequence[Mapping[str, Any]], pods: Sequence[Mapping[str, Any]]) -> str:
    """Return the last job's error in one line, or an empty string if it did not fail."""
    last = max(jobs, key=lambda job: str(job["metadata"]["creationTimestamp"]), default=None)
    if last is None or last["status"].get("succeeded"):
        return ""
    reasons = [condition.get("message", "") for condition in last["status"].get("conditions", ())]
    # The Job's conditions also count as a sign of failure, because a Job that exceeded its deadline
    # has no failed pod left.
    if not last["status"].get("failed") and not reasons:
        return ""
    for pod in pods:
        owners = [owner["name"] for owner in pod["metadata"].get("ownerReferences", ())]
        if last["metadata"]["name"] in owners:
            for container in pod["status"].get("containerStatuses", ()):
                reasons.append(container["state"].get("terminated", {}).get("message", ""))
    known = [reason.strip() for reason in reasons if reason.strip()]
    return str(known[-1].splitlines()[-1]) if known else "the cause is unknown"
