"""Check that the pods of an autoscaled node fit on its replacement, and wait until they run."""

from collections.abc import Collection, Iterable
from typing import Final

from hcloud.servers import BoundServer

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import pending_pods
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.scheduling import Place
from oxide_components.clients.talos.boot import unfinished_boot
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.cluster.nodes.inputs import ChangeInputs
from oxide_components.cluster.nodes.polling import wait_for
from oxide_components.cluster.scheduling import advice
from oxide_components.cluster.scheduling.forecast import Change, Forecast
from oxide_components.common.process.progress import log_warning
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError, listed

from .expected_node import ExpectedNode

_LOOKS: Final = 5
"""Consecutive polls without a pending pod. In one poll, an evicted pod may not be recreated yet."""


class PendingPodsError(OxideError):
    """Some evicted pods have no working node. `owners` holds the UIDs of their controllers."""

    def __init__(self, reason: str, owners: Collection[str]) -> None:
        super().__init__(reason)
        self.owners = sorted(owners)


def unschedulable_reason(
    api: KubernetesApi, leaving: Collection[str], pool: str, expected: ExpectedNode | None
) -> str | None:
    """
    Return why replacing the `leaving` nodes would strand pods or lose local volumes.

    If the new nodes' labels and taints are unknown, as in some previews, only volumes are checked.
    """
    if expected is None or not is_known(expected):
        return advice.erasure_reason(Forecast(api).removal(leaving))
    change = Change(coming=[Place(labels=expected.labels, taints=expected.taints)])
    removal = Forecast(api, change, looks_once=True).removal(leaving)
    return (
        advice.erasure_reason(removal)
        or advice.changed_pool_reason(removal, pool)
        or advice.unavailable_reason(removal)
    )


def wait_for_places(
    api: KubernetesApi, owners: Collection[str], urn: str | None, timeout: float, waited: int = 0
) -> None:
    """
    Wait until the controllers with the UIDs `owners` have at most `waited` pending pods.

    `waited` is the number from before the drain. Raises PendingPodsError on timeout.
    """
    looks = 0

    def reason() -> str | None:
        nonlocal looks
        waiting = sorted(waiting_pods(api, owners))
        if len(waiting) > waited:
            looks = 0
            return f"no node runs {listed(waiting)}"
        looks += 1
        return None if looks >= _LOOKS else "checking that no more pods become pending"

    if not owners:
        return
    try:
        wait_for("a replacement node for the evicted pods", urn, timeout, reason)
    except OxideError as error:
        why = (
            "`kubectl -n kube-system logs deployment/cluster-autoscaler` shows why no node was "
            "added"
        )
        raise PendingPodsError(f"{error}; {why}", owners) from None


def waiting_pods(api: KubernetesApi, owners: Collection[str]) -> set[str]:
    """
    Return the pending pods of these controllers. Other pods can be pending for unrelated reasons.

    A scheduled pod counts until it runs: a Node object outlives its server by up to a minute, and a
    restarting autoscaler removes the taint that keeps pods off it.
    """
    pending = pending_pods(api)
    return {pod.qualified_name for pod in pending if not owners_of([pod]).isdisjoint(owners)}


def owners_of(pods: Iterable[Pod]) -> set[str]:
    """Return the UIDs of the pods' owners, such as ReplicaSets."""
    return {owner.uid for pod in pods for owner in pod.owners}


def wait_for_boot(api: KubernetesApi, pool: ChangeInputs, servers: Iterable[BoundServer]) -> None:
    """
    Wait for the oldest of these servers that is Ready, if there is one.

    It stands for the others, which the autoscaler can create and delete at any time.
    """
    names = [server.name for server in sorted(servers, key=lambda server: server.id)]

    def reason() -> str | None:
        node = next((node for node in map(api.node, names) if node and node.is_ready), None)
        if node is None:
            return None
        machine = TalosNode(talosctl, node.name, node.internal_address, pool.control_planes)
        try:
            boot = unfinished_boot(machine)
        except TalosError as error:
            log_warning(pool.urn, f"cannot check that {node.name} has finished booting: {error}")
            return None
        return f"{node.name}: {boot}" if boot else None

    with Talosctl(pool.talosconfig) as talosctl:
        wait_for("the pool's new nodes", pool.urn, pool.node_timeout, reason)
