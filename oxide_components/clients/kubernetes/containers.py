"""The containers of a pod or a pod template, and their states."""

from .fields import Fields, field, flag, is_present, number, part, parts, text, text_map, texts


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
