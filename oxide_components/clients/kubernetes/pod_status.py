"""Interpret the status of a pod: where it runs, and why it is not Ready."""

import re
from collections.abc import Mapping
from datetime import datetime
from textwrap import shorten
from typing import Any, Final

from .objects import ready_condition
from .scheduling import HOST, demands, selector_terms

_STARTING: Final = ("ContainerCreating", "PodInitializing")

_FAILED_PULLS: Final = ("ErrImagePull", "ImagePullBackOff")

_WITH_SAFE_MESSAGE: Final = (*_FAILED_PULLS, "CreateContainerConfigError")
"""The messages of other reasons can quote a container's command, environment or log."""

SETTLING_TIME: Final = 20.0
"""Seconds that a pod without a readiness probe must run. It is Ready just before each crash."""

RECOVERY_TIME: Final = 60.0
"""Seconds that a pod must stay Ready after a crash."""

_HOPELESS_RESTARTS: Final = 3

_PREAMBLE: Final = re.compile(r"^.*?(nodes are available|is forbidden|denied (the )?request): ")


class PodStatus:
    """A snapshot of one pod."""

    def __init__(self, raw: Mapping[str, Any], now: datetime) -> None:
        self.raw = raw
        self._now = now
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
    def changed_at(self) -> datetime:
        """When the pod was created, or when it should have terminated."""
        created = self.metadata["creationTimestamp"]
        return datetime.fromisoformat(self.metadata.get("deletionTimestamp", created))

    @property
    def age(self) -> float:
        return (self._now - self.changed_at).total_seconds()

    @property
    def is_ready(self) -> bool:
        is_over = self.is_terminating or self.has_ended
        return ready_condition(self.raw).get("status") == "True" and not is_over

    @property
    def ready_at(self) -> datetime:
        return datetime.fromisoformat(ready_condition(self.raw)["lastTransitionTime"])

    @property
    def is_working(self) -> bool:
        if not self.is_ready:
            return False
        ready_for = (self._now - self.ready_at).total_seconds()
        if any(map(_has_crashed, self._suspects)):
            return ready_for >= RECOVERY_TIME
        has_probe = any("readinessProbe" in entry for entry in self.raw["spec"]["containers"])
        return has_probe or ready_for >= SETTLING_TIME

    @property
    def cannot_pull(self) -> bool:
        return self.state in _FAILED_PULLS

    @property
    def is_failing(self) -> bool:
        """Whether a container has exited, or cannot be started."""
        return any(map(_is_down, self._suspects))

    @property
    def keeps_crashing(self) -> bool:
        down = filter(_is_down, self._suspects)
        return any(container["restartCount"] >= _HOPELESS_RESTARTS for container in down)

    @property
    def failure(self) -> str | None:
        """The failure of a pod that is not working. None if it may only be slow."""
        if self.has_ended:
            reason = self._status.get("reason") or self._status["phase"]
            return f"{reason}: {self._status.get('message', '')}".rstrip(":. ")
        if reason := scheduling_failure(self.raw):
            return reason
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
        if suspects and _has_log(suspects[0]) and not self.has_ended:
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


def scheduling_failure(pod: Mapping[str, Any]) -> str | None:
    """Return the scheduler's reason why the pod has no node, if it has given one."""
    for condition in (pod.get("status") or {}).get("conditions") or ():
        if (condition["type"], condition["status"]) == ("PodScheduled", "False"):
            message = condition.get("message", "").partition(" preemption:")[0]
            return f"{condition.get('reason')}: {message.rstrip('.,')}"
    return None


def headline(cause: str) -> str:
    """Return the most telling words of a failure. Pulumi shows about 30 characters of a status."""
    return shorten(_PREAMBLE.sub("", cause), 60, placeholder=" ...")


def _has_crashed(container: Mapping[str, Any]) -> bool:
    """A container that ended with its node's reboot has exited normally, or for no known reason."""
    end = _last_end(container)
    return bool(end.get("exitCode")) and end.get("reason") != "Unknown"


def _is_down(container: Mapping[str, Any]) -> bool:
    """The reason is Unknown if the container has ended with its node's reboot."""
    state = container["state"].get("waiting") or container["state"].get("terminated") or {}
    return state.get("reason") not in (None, "Unknown", *_STARTING)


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
