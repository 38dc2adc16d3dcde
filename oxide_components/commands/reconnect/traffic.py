"""Keeps applications available during the reboots. A step that fails only causes a warning."""

from collections.abc import Callable, Collection, Iterable
from typing import Final

from oxide_components.clients.kubernetes import cilium_agents
from oxide_components.clients.kubernetes.api import MERGE_PATCH, ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.common.process.progress import (
    WaitTimeoutError,
    log_progress,
    log_warning,
    stop_if_interrupted,
    wait_until,
)
from oxide_components.errors import listed

TIMEOUT: Final = 120.0
"""Seconds for each wait."""

_POLL_INTERVAL: Final = 5.0
_OPERATOR: Final = "/apis/apps/v1/namespaces/kube-system/deployments/cilium-operator"


def renew_watches(api: KubernetesApi, workers: Iterable[TalosNode]) -> None:
    """Let the workers that reboot later start the pods that move to them, and route to new pods."""
    for worker in workers:
        log_progress(None, f"restarting the kubelet of {worker.name}")
        try:
            worker.run_once("service", "kubelet", "restart")
        except TalosError as error:
            _warn(f"the kubelet of {worker.name} was not restarted: {error}")
    stop_if_interrupted("restarting Cilium")
    log_progress(None, "restarting Cilium")
    annotations = {"kubectl.kubernetes.io/restartedAt": api.now().isoformat(timespec="seconds")}
    patch = {"spec": {"template": {"metadata": {"annotations": annotations}}}}
    try:
        for path in (cilium_agents.AGENTS, _OPERATOR):
            api.call("PATCH", path, patch, MERGE_PATCH)
    except ApiUnavailableError as error:
        _warn(f"Cilium was not restarted: {error}")
    _await("Cilium", lambda: cilium_agents.rollout_reason(api))


def unready_pods(api: KubernetesApi) -> dict[str, str]:
    """Return the name of each pod by its UID."""
    pods = api.all(Pod)
    return {pod.uid: pod.qualified_name for pod in pods if not (pod.is_ready or pod.is_finished)}


def await_pods(api: KubernetesApi, ignored_uids: Collection[str] = ()) -> None:
    def reason() -> str | None:
        names = sorted(name for uid, name in unready_pods(api).items() if uid not in ignored_uids)
        return f"{listed(names, 3)} not Ready" if names else None

    _await("the pods", reason)


def _await(subject: str, reason: Callable[[], str | None]) -> None:
    try:
        wait_until(subject, None, TIMEOUT, reason, _POLL_INTERVAL, silence=(ApiUnavailableError,))
    except WaitTimeoutError as error:
        _warn(str(error))


def _warn(problem: str) -> None:
    log_warning(None, f"{problem}. More requests may fail during the reboots")
