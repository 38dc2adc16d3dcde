"""The containers of a pod or a pod template, and their states."""

import re
from typing import Final

from oxide_components.common.facts.naming import CLUSTER_AUTOSCALER

from .fields import (
    Fields,
    field,
    flag,
    is_present,
    json_list,
    number,
    part,
    parts,
    text,
    text_map,
    texts,
)

FAILED_PULLS: Final = ("ErrImagePull", "ImagePullBackOff")

_STARTING: Final = ("ContainerCreating", "PodInitializing")

_WITH_SAFE_MESSAGE: Final = (*FAILED_PULLS, "CreateContainerConfigError")
"""The messages of other reasons can quote a container's command, environment or log."""

_FLAG_ERROR: Final = re.compile(
    r'unknown flag: --\S+|invalid argument ".*" for ".*" flag: .*'
    r"|F\d{4} [\d:. ]+ flags\.go:\d+\] (?P<fatal>.*)"
)
"""
Matches the last line of the cluster autoscaler's log if it rejects its flags. pflag prints the
error after the usage text, and the autoscaler's own checks log a fatal error.
"""


class Mount(Fields):
    name = text("name")
    is_read_only = flag("readOnly")


class Container(Fields):
    name = text("name")
    image = text("image")
    command = texts("command")
    requests = text_map("resources.requests")
    mounts = parts("volumeMounts", Mount)
    has_readiness_probe = is_present("readinessProbe")
    has_host_port = field("ports", lambda ports: any("hostPort" in port for port in ports or ()))
    is_sidecar = field("restartPolicy", lambda policy: bool(policy == "Always"))
    """Whether an init container keeps running beside the main containers."""
    _env = json_list("env")
    _env_from = json_list("envFrom")

    @property
    def environment(self) -> dict[str, str]:
        """Its variables. The value is empty if it comes from another object."""
        return {variable["name"]: variable.get("value", "") for variable in self._env}

    @property
    def environment_secrets(self) -> list[str]:
        """The names of the Secrets whose keys all become variables."""
        return [source["secretRef"]["name"] for source in self._env_from if "secretRef" in source]

    @property
    def image_tag(self) -> str:
        return self.image.partition("@")[0].rpartition("/")[2].partition(":")[2]


class ContainerState(Fields):
    """Why a container is waiting, or how it has ended."""

    reason = text("reason")
    message = text("message")
    exit_code = number("exitCode")


class ContainerStatus(Fields):
    name = text("name")
    is_ready = flag("ready")
    restart_count = number("restartCount")
    is_running = is_present("state.running")
    waiting = part("state.waiting", ContainerState)
    terminated = part("state.terminated", ContainerState)
    _terminated_before = part("lastState.terminated", ContainerState)

    @property
    def last_end(self) -> ContainerState | None:
        return self.terminated or self._terminated_before

    @property
    def has_log(self) -> bool:
        return self.is_running or self.last_end is not None

    @property
    def has_crashed(self) -> bool:
        """One that ended with its node's reboot has exited normally, or for no known reason."""
        end = self.last_end
        return end is not None and end.exit_code != 0 and end.reason != "Unknown"

    @property
    def is_down(self) -> bool:
        """The reason is Unknown if the container has ended with its node's reboot."""
        state = self.waiting or self.terminated
        return state is not None and state.reason not in ("", "Unknown", *_STARTING)

    @property
    def flag_error(self) -> str | None:
        """Why the cluster autoscaler has rejected its flags. Unlike others, they are no secret."""
        end = self.last_end
        if self.name != CLUSTER_AUTOSCALER or end is None:
            return None
        match = _FLAG_ERROR.fullmatch(end.message.rstrip().rpartition("\n")[2])
        return (match["fatal"] or match[0]) if match else None

    @property
    def failure(self) -> str | None:
        """Why it does not run, without text that could be secret. None if it may only be slow."""
        waiting = self.waiting or ContainerState({})
        if waiting.reason in _WITH_SAFE_MESSAGE and waiting.message:
            return f"{waiting.reason}: {waiting.message}"
        if waiting.reason in _STARTING:
            return None
        if not (end := self.last_end):
            return waiting.reason or None
        cause = f"container {self.name} exited with code {end.exit_code}"
        return f"{waiting.reason or 'crashed'}: {cause} ({end.reason or 'Error'})"
