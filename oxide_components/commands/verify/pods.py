"""Create the namespace of `oxide verify`, and run pods in it."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi, refusal_text
from oxide_components.clients.kubernetes.containers import FAILED_PULLS, ContainerStatus
from oxide_components.clients.kubernetes.kinds import Event, ServiceAccount
from oxide_components.clients.kubernetes.kube_object import KubeObject
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.cluster.hetzner.verify_objects import NAME
from oxide_components.commands.survey.verify_leftovers import LABEL
from oxide_components.common.facts.security_contexts import CONFINED, UNPRIVILEGED
from oxide_components.common.process.progress import (
    WaitTimeoutError,
    stop_if_interrupted,
    wait_until,
)
from oxide_components.errors import OxideError, listed

START_TIMEOUT: Final = 90.0

_LIFETIME: Final = 1800
"""Seconds after which the kubelet stops the pods of a run that was killed."""

_PULL_ERRORS: Final = (*FAILED_PULLS, "InvalidImageName")


def is_serving(pod: Pod) -> bool:
    return bool(pod.address) and _container(pod).is_running


def pull_error(pod: Pod) -> str:
    waiting = _container(pod).waiting
    return waiting.message or waiting.reason if waiting and waiting.reason in _PULL_ERRORS else ""


def output_of(pod: Pod) -> str | None:
    """Return the termination message of a successful pod. It needs no kubelet certificate."""
    ended = _container(pod).terminated
    return ended.message if ended and ended.exit_code == 0 else None


def _has_ended(pod: Pod) -> bool:
    """Return whether waiting longer is pointless."""
    return bool(_container(pod).terminated or pod.phase == "Failed" or pull_error(pod))


def _container(pod: Pod) -> ContainerStatus:
    """Each test pod has one container."""
    return next(iter(pod.container_statuses), ContainerStatus({}))


class Namespace:
    """The namespace of one run. The constructor creates it."""

    def __init__(self, api: KubernetesApi, image: str) -> None:
        self.api = api
        self.image = image
        labels = {LABEL: "true", "pod-security.kubernetes.io/enforce": "restricted"}
        self._post("/api/v1/namespaces", {"metadata": {"name": NAME, "labels": labels}})
        # Pods are rejected until this exists.
        self.create(ServiceAccount, "default")

    def create(self, kind: type[KubeObject], name: str, spec: Any = None, **metadata: Any) -> None:
        body = {"metadata": {"name": name, **metadata}, **({"spec": spec} if spec else {})}
        self._post(kind.collection(NAME), body)

    def get[T: KubeObject](self, kind: type[T], name: str) -> T:
        if (resource := self.api.get(kind, name, NAME)) is None:
            raise OxideError(
                f"{kind.plural}/{name} was deleted; run only one `oxide verify` at a time"
            )
        return resource

    def start(
        self, role: str, node: str, script: str, *, pull: bool = False, claim: str = ""
    ) -> str:
        """Start a pod that runs a shell script on a node, and return the pod's name."""
        volumes: dict[str, Any] = {"tmp": {"emptyDir": {}}}
        if claim:
            volumes["data"] = {"persistentVolumeClaim": {"claimName": claim}}
        container = {
            "name": role,
            "image": self.image,
            "imagePullPolicy": "Always" if pull else "IfNotPresent",
            "command": ["/bin/sh", "-c", script],
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": CONFINED,
            "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in volumes],
        }
        # No new node can have this name, so a pending pod never makes the autoscaler add one.
        term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
        required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
        spec = {
            "affinity": {"nodeAffinity": required},
            "tolerations": [{"operator": "Exists"}],
            "restartPolicy": "Never",
            "activeDeadlineSeconds": _LIFETIME,
            "terminationGracePeriodSeconds": 0,
            "automountServiceAccountToken": False,
            "securityContext": {**UNPRIVILEGED, "runAsNonRoot": True, "fsGroup": 65534},
            "containers": [container],
            "volumes": [{"name": name, **source} for name, source in volumes.items()],
        }
        evictable = {"cluster-autoscaler.kubernetes.io/safe-to-evict": "true"}
        self.create(
            Pod, name := f"{role}-{node}", spec, labels={LABEL: role}, annotations=evictable
        )
        return name

    def wait(
        self,
        what: str,
        names: Mapping[str, str],
        timeout: float,
        is_done: Callable[[Pod], object] = lambda _: False,
    ) -> dict[str, Pod]:
        """Wait until the pods have ended or are done, and return them by node, as in `names`."""
        unseen = {name: Pod({"metadata": {"name": name}}) for name in names.values()}
        pods = {node: unseen[name] for node, name in names.items()}

        def pending() -> str | None:
            by_name = unseen | {pod.name: pod for pod in self.api.all(Pod, NAME)}
            pods.update({node: by_name[name] for node, name in names.items()})
            late = [node for node, pod in pods.items() if not (_has_ended(pod) or is_done(pod))]
            return listed(late) or None

        with suppress(WaitTimeoutError):
            wait_until(what, None, timeout, pending, 1, silence=(ApiUnavailableError,))
        return pods

    def reason(self, pod: Pod) -> str:
        """Explain in one line why a pod has not done its work."""
        if ended := _container(pod).terminated:
            last = ended.message.strip().rpartition("\n")[2]
            return f"exit code {ended.exit_code}: {last or ended.reason}"
        known = pull_error(pod) or pod.message or self.warning(pod.name)
        return known or f"it is {pod.phase or 'gone'}"

    def warning(self, name: str) -> str:
        """Return the last warning event of an object, or an empty string."""
        events = self.api.all(Event, NAME, fields=f"type=Warning,involvedObject.name={name}")
        last = max(events, key=lambda event: event.created_at, default=None)
        return " ".join(last.message.split()) if last else ""

    def _post(self, path: str, body: Mapping[str, Any]) -> None:
        stop_if_interrupted(f"creating {KubeObject(body).name}")
        status, answer = self.api.request("POST", path, body)
        # The client may have repeated a request that had succeeded.
        if status >= HTTPStatus.MULTIPLE_CHOICES and status != HTTPStatus.CONFLICT:
            raise OxideError(f"POST {path}: {refusal_text(status, answer)}")
