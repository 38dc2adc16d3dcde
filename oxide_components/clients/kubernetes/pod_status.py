"""Interpret the status of a pod: where it runs, and why it is not Ready."""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final

from .objects import ready_condition
from .scheduling import HOST, demands, selector_terms

_STARTING: Final = ("ContainerCreating", "PodInitializing")

_WITH_SAFE_MESSAGE: Final = ("ErrImagePull", "ImagePullBackOff", "CreateContainerConfigError")
"""The messages of other reasons can quote a container's command, environment or log."""

SETTLING_TIME: Final = 10.0
"""Seconds that a pod without a readiness probe must run. It is Ready just before each crash."""


class PodStatus:
    """A snapshot of one pod."""

    def __init__(self, raw: Mapping[str, Any]) -> None:
        self.raw = raw
        self.metadata: Mapping[str, Any] = raw["metadata"]
        self.name: str = self.metadata["name"]
        self.is_terminating = "deletionTimestamp" in self.metadata
        self._status: Mapping[str, Any] = raw.get("status") or {}
        self.has_ended = self._status.get("phase") in ("Succeeded", "Failed")

    @property
    def node(self) -> str:
        """The node of the pod, which a DaemonSet chooses before scheduling. Otherwise empty."""
        if name := self.raw["spec"].get("nodeName"):
            return str(name)
        if self.metadata["ownerReferences"][0]["kind"] != "DaemonSet":
            return ""
        requirements = demands(selector_terms(self.raw)[0])
        return next(str(entry["values"][0]) for entry in requirements if entry["key"] == HOST)

    @property
    def needs_own_node(self) -> bool:
        """Whether a host port or an anti-affinity keeps it away from the other replicas."""
        spec = self.raw["spec"]
        ports = (port for container in spec["containers"] for port in container.get("ports") or ())
        rules = (spec.get("affinity") or {}).get("podAntiAffinity") or {}
        is_required = "requiredDuringSchedulingIgnoredDuringExecution" in rules
        return is_required or any("hostPort" in port for port in ports)

    @property
    def age(self) -> float:
        """Seconds since the pod was created, or since it should have terminated."""
        created = self.metadata["creationTimestamp"]
        return _seconds_since(self.metadata.get("deletionTimestamp", created))

    @property
    def is_ready(self) -> bool:
        return ready_condition(self.raw).get("status") == "True" and not self.is_terminating

    @property
    def is_working(self) -> bool:
        if not self.is_ready:
            return False
        if any("readinessProbe" in container for container in self.raw["spec"]["containers"]):
            return True
        # With `abs`, a local clock that is far behind does not prolong the wait.
        return abs(_seconds_since(ready_condition(self.raw)["lastTransitionTime"])) >= SETTLING_TIME

    @property
    def failure(self) -> str | None:
        """The failure of a pod that is not working. None if it may only be slow."""
        for condition in self._status.get("conditions") or ():
            if (condition["type"], condition["status"]) == ("PodScheduled", "False"):
                message = condition.get("message", "").partition(" preemption:")[0]
                return f"{condition.get('reason')}: {message.rstrip('.,')}"
        return next(filter(None, map(_failure, self._suspects)), None)

    @property
    def state(self) -> str:
        if self.is_terminating:
            return "Terminating"
        if self.is_ready:
            return "has just started"
        waiting = (container["state"].get("waiting") or {} for container in self._suspects)
        return next(filter(None, (state.get("reason") for state in waiting)), "not Ready")

    @property
    def inspection_command(self) -> str:
        """The command that shows the log, or the events if no suspect container has run."""
        kubectl = f"kubectl -n {self.metadata['namespace']}"
        suspects = self._suspects
        if suspects and _has_log(suspects[0]):
            return f"{kubectl} logs {self.name} -c {suspects[0]['name']}"
        return f"{kubectl} describe pod {self.name}"

    @property
    def _suspects(self) -> list[Mapping[str, Any]]:
        """The containers that are not ready or have restarted, failing ones first."""
        initial = self._status.get("initContainerStatuses") or ()
        main = self._status.get("containerStatuses") or ()
        suspects = [container for container in initial if not container["ready"]]
        suspects += [entry for entry in main if entry["restartCount"] or not entry["ready"]]
        return sorted(suspects, key=lambda container: _failure(container) is None)


def _failure(container: Mapping[str, Any]) -> str | None:
    waiting = container["state"].get("waiting") or {}
    reason = waiting.get("reason")
    if reason in _WITH_SAFE_MESSAGE and waiting.get("message"):
        return f"{reason}: {waiting['message']}"
    if reason in _STARTING:
        return None
    if not (end := _last_end(container)):
        return reason
    cause = f"container {container['name']} exited with code {end['exitCode']}"
    return f"{reason or 'crashed'}: {cause} ({end.get('reason', 'Error')})"


def _last_end(container: Mapping[str, Any]) -> Mapping[str, Any]:
    earlier = container.get("lastState") or {}
    return container["state"].get("terminated") or earlier.get("terminated") or {}


def _has_log(container: Mapping[str, Any]) -> bool:
    return "running" in container["state"] or bool(_last_end(container))


def _seconds_since(timestamp: str) -> float:
    return (datetime.now(UTC) - datetime.fromisoformat(timestamp)).total_seconds()
