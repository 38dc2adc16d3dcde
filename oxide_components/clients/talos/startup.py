"""Ask Talos why a node or one of its control plane components has not started."""

import re
from contextlib import suppress
from typing import Final

from oxide_components.common.formats import go_yaml
from oxide_components.messages.redaction import without_values

from .controllers import FIX, failures_of
from .node_api import TalosNode
from .talosctl import TalosError

_COMPONENTS: Final = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
_CONTAINER: Final = re.compile(r"(kube-system/\S+?:([\w-]+)(?::\w+)?)\s.*\bCONTAINER_(\w+)")
_LOG_PREFIX: Final = re.compile(r"^([\d.]+: )?(\S+ std(out|err) [FP] )?([IWEF]\d{4} .*?\] )?")
_FATAL: Final = re.compile(r"\bError: |command failed|\bF\d{4} ")
_LONGEST: Final = 400


def startup_obstacle(node: TalosNode, *, is_control_plane: bool) -> str:
    """
    Return a message that explains why a node has not started, or an empty string if no cause is
    found.

    The message names a config that Talos cannot apply, a Talos service (etcd or the kubelet) that
    is not running, or a Kubernetes control plane component that is missing or keeps crashing.
    """
    services = ("etcd", "kubelet") if is_control_plane else ("kubelet",)
    with suppress(TalosError):
        for failure in failures_of(node):
            if failure.is_repeated and failure.section.is_needed_at_boot:
                return f"{node.name}: {failure.problem(node)}; {FIX}"
    with suppress(TalosError):
        for name in services:
            if not (service := node.service(name)).is_running:
                return f"{name} is not running on {node.name} ({service})"
        if is_control_plane:
            return stopped_component(node)
    return ""


def may_lack_kubernetes_images(node: TalosNode) -> bool:
    """Return whether a control plane is still without a kubelet, or an API server's container."""
    with suppress(TalosError):
        if any(failure.is_repeated for failure in failures_of(node)):
            return False
        kubelet = node.service("kubelet")
        if not kubelet.is_running:
            return kubelet.is_given_up or kubelet.state == "Preparing"
        return all(name != "kube-apiserver" for _, name, _ in _containers(node))
    return False


def running_api_server(node: TalosNode) -> str:
    """Return the ID of the node's running kube-apiserver container, or "" if Talos shows none."""
    with suppress(TalosError):
        for id_, name, state in _containers(node):
            if (name, state) == ("kube-apiserver", "RUNNING"):
                return id_
    return ""


def _containers(node: TalosNode) -> list[tuple[str, str, str]]:
    return _CONTAINER.findall(_ask_about_pods(node, "containers"))


def _ask_about_pods(node: TalosNode, command: str, *args: str) -> str:
    # talosctl 1.13 has no --namespace flag, and 1.14 deprecates --kubernetes.
    try:
        return node.ask(command, "--kubernetes", *args)
    except TalosError as error:
        if "unknown flag: --kubernetes" not in error.output:
            raise
    return node.ask(command, "--namespace=cri", *args)


def stopped_component(node: TalosNode) -> str:
    """Return why a control plane component is not running, or an empty string."""
    containers = _containers(node)
    for component in _COMPONENTS:
        states = {state: id_ for id_, name, state in containers if name == component}
        if "EXITED" in states and "RUNNING" not in states:
            log = _ask_about_pods(node, "logs", "--tail=200", states["EXITED"])
            # Remove config values from the error: it may quote a flag that comes from a secret
            # patch.
            error = without_values(_last_error(log), go_yaml.values(node.config()))
            return f"{component} exits on {node.name}: {error[:_LONGEST] or 'its log is empty'}"
        if not states and component == "kube-apiserver":
            return (
                f"{component} has no container on {node.name}; `talosctl -n {node.address} logs "
                "kubelet` shows whether its image can be pulled"
            )
    return ""


def _last_error(log: str) -> str:
    """
    Return the last fatal error in a Kubernetes component's log, or the log's last line if it has no
    fatal error.
    """
    lines = [line.strip() for line in log.splitlines() if line.strip()]
    fatal = [line for line in lines if _FATAL.search(line)]
    return _LOG_PREFIX.sub("", (fatal or lines or [""])[-1])
