"""Brings the restored Node objects in line with the servers that exist."""

from collections.abc import Collection
from contextlib import suppress
from typing import Final

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.nodes import KubeNode, not_ready_reason
from oxide_components.clients.kubernetes.stale_nodes import (
    delete_pods_on,
    delete_with_pods,
    is_stale,
)
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.survey.comparison import StackComparison
from oxide_components.commands.survey.outdated_workers import RunningNode
from oxide_components.common.process.progress import (
    WaitTimeoutError,
    log_progress,
    stop_if_interrupted,
    wait_until,
)
from oxide_components.errors import listed

TIMEOUT: Final = 300.0
"""Seconds for the restarted kubelets to report. A new Node is Ready only once Cilium runs there."""

_FIX: Final = "follow `oxide diagnose`, then run `oxide reconnect --after-restore` again"


def orphaned_nodes(comparison: StackComparison) -> list[str]:
    """Name the Nodes whose server no longer exists."""
    return [
        name for name, node in comparison.kubernetes.nodes.items() if _is_orphaned(comparison, node)
    ]


def unregistered_nodes(comparison: StackComparison) -> list[RunningNode]:
    """Return the running servers that have no Node of their own."""
    registered = comparison.kubernetes.nodes.keys() - orphaned_nodes(comparison)
    return [node for node in comparison.running_nodes if node.name not in registered]


def foreign_nodes(comparison: StackComparison) -> list[str]:
    """Name the Nodes that run on other machines than the cluster's servers."""
    others = comparison.kubernetes.nodes.keys() - comparison.hetzner.nodes.keys()
    return sorted(others - {*orphaned_nodes(comparison)})


def delete_orphaned_nodes(api: KubernetesApi, announced: StackComparison) -> None:
    for name in sorted({*orphaned_nodes(announced)} & {*orphaned_nodes(announced.current())}):
        stop_if_interrupted(f"deleting Node {name}")
        log_progress(None, f"deleting Node {name} and its pods, because its server is gone")
        delete_with_pods(api, name)


def register_nodes(
    api: KubernetesApi, talosctl: Talosctl, announced: StackComparison
) -> list[Finding]:
    """Restart the kubelets without a Node, which register only at startup. Return the failures."""
    failures = []
    restarted = []
    for node in unregistered_nodes(announced):
        if api.node(node.name):
            continue
        # An earlier run may have stopped after it deleted the Node.
        delete_pods_on(api, node.name)
        log_progress(None, f"restarting the kubelet of {node.name}")
        try:
            node.talos(talosctl, announced.cluster).run_once("service", "kubelet", "restart")
            restarted.append(node.name)
        except TalosError as error:
            failures.append(Finding(node.name, f"its kubelet was not restarted: {error}", _FIX))
    return [*failures, *_await_nodes(api, restarted)]


def _await_nodes(api: KubernetesApi, names: Collection[str]) -> list[Finding]:
    reasons = dict.fromkeys(names, "may not have registered: the Kubernetes API did not answer")

    def reason() -> str | None:
        nonlocal reasons
        reasons = {name: text for name in names if (text := not_ready_reason(api.node(name)))}
        return listed([f"{name} {text}" for name, text in reasons.items()], 3) or None

    with suppress(WaitTimeoutError):
        wait_until("the nodes", None, TIMEOUT, reason, silence=(ApiUnavailableError,))
    return [Finding(name, text, _FIX) for name, text in reasons.items()]


def _is_orphaned(comparison: StackComparison, node: KubeNode) -> bool:
    if server := comparison.hetzner.nodes.get(node.name):
        return is_stale(node, server.id)
    heartbeat = comparison.kubernetes.heartbeat(node.name)
    if heartbeat and comparison.kubernetes.is_recent(heartbeat):
        return False
    servers = comparison.hetzner.servers.values()
    if node.provider_id:
        return all(is_stale(node, server.id) for server in servers)
    return all(server.name != node.name for server in servers)
