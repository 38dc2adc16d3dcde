"""Create the namespace of `oxide verify`, and run pods in it."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Final

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi, refusal_text
from oxide_components.cluster.hetzner.verify_objects import NAME
from oxide_components.commands.survey.verify_leftovers import LABEL, NAMESPACE_PATH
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

_PULL_ERRORS: Final = ("ErrImagePull", "ImagePullBackOff", "InvalidImageName")


@dataclass(frozen=True)
class Pod:
    """The last seen state of a pod with one container."""

    name: str
    status: Mapping[str, Any]

    @property
    def state(self) -> Mapping[str, Any]:
        containers = self.status.get("containerStatuses") or [{}]
        return containers[0].get("state") or {}

    @property
    def address(self) -> str:
        """The pod's IP address while it runs, else an empty string."""
        return str(self.status.get("podIP", "")) if "running" in self.state else ""

    @property
    def pull_error(self) -> str:
        waiting = self.state.get("waiting") or {}
        is_failed = waiting.get("reason") in _PULL_ERRORS
        return str(waiting.get("message") or waiting["reason"]) if is_failed else ""

    @property
    def has_ended(self) -> bool:
        """Whether waiting longer is pointless."""
        is_over = "terminated" in self.state or self.status.get("phase") == "Failed"
        return is_over or bool(self.pull_error)

    @property
    def output(self) -> str | None:
        """The termination message of a pod that has succeeded. It needs no kubelet certificate."""
        ended = self.state.get("terminated") or {}
        return str(ended.get("message", "")) if ended.get("exitCode") == 0 else None


class Namespace:
    """The namespace of one run. The constructor creates it."""

    def __init__(self, api: KubernetesApi, image: str) -> None:
        self.api = api
        self.image = image
        labels = {LABEL: "true", "pod-security.kubernetes.io/enforce": "restricted"}
        self._post("/api/v1/namespaces", {"metadata": {"name": NAME, "labels": labels}})
        # Pods are rejected until this exists.
        self.create("serviceaccounts", "default")

    def create(self, plural: str, name: str, spec: Any = None, **metadata: Any) -> None:
        body = {"metadata": {"name": name, **metadata}, **({"spec": spec} if spec else {})}
        self._post(f"{NAMESPACE_PATH}/{plural}", body)

    def get(self, plural: str, name: str) -> dict[str, Any]:
        if (resource := self.api.call("GET", f"{NAMESPACE_PATH}/{plural}/{name}")) is None:
            raise OxideError(f"{plural}/{name} was deleted; run only one `oxide verify` at a time")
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
            "pods", name := f"{role}-{node}", spec, labels={LABEL: role}, annotations=evictable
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
        pods = {node: Pod(name, {}) for node, name in names.items()}

        def pending() -> str | None:
            manifests = self.api.items(f"{NAMESPACE_PATH}/pods")
            statuses = {pod["metadata"]["name"]: pod.get("status") or {} for pod in manifests}
            pods.update({node: Pod(name, statuses.get(name, {})) for node, name in names.items()})
            late = [node for node, pod in pods.items() if not (pod.has_ended or is_done(pod))]
            return listed(late) or None

        with suppress(WaitTimeoutError):
            wait_until(what, None, timeout, pending, 1, silence=(ApiUnavailableError,))
        return pods

    def reason(self, pod: Pod) -> str:
        """Explain in one line why a pod has not done its work."""
        if ended := pod.state.get("terminated"):
            last = (ended.get("message") or "").strip().rpartition("\n")[2]
            return f"exit code {ended.get('exitCode')}: {last or ended.get('reason')}"
        known = pod.pull_error or pod.status.get("message") or self.warning(pod.name)
        return str(known or f"it is {pod.status.get('phase', 'gone')}")

    def warning(self, name: str) -> str:
        """Return the last warning event of an object, or an empty string."""
        selector = f"fieldSelector=type%3DWarning,involvedObject.name%3D{name}"
        events = self.api.items(f"{NAMESPACE_PATH}/events?{selector}")
        last = max(events, key=lambda event: event["metadata"]["creationTimestamp"], default={})
        return " ".join(last.get("message", "").split())

    def _post(self, path: str, body: Mapping[str, Any]) -> None:
        stop_if_interrupted(f"creating {body['metadata']['name']}")
        status, answer = self.api.request("POST", path, body)
        # The client may have repeated a request that had succeeded.
        if status >= HTTPStatus.MULTIPLE_CHOICES and status != HTTPStatus.CONFLICT:
            raise OxideError(f"POST {path}: {refusal_text(status, answer)}")
