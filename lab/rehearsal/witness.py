"""Derives node events from the Kubernetes API, because real nodes have no event log."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime

from lab.node_events import Event
from lab.repeating import repeated
from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi

_INTERVAL = 0.5
"""Seconds between polls."""

_State = tuple[str, str, bool]
"""A node's boot ID, its kubelet version, and whether it is cordoned."""


@contextmanager
def watched(kubeconfig: str) -> Iterator[list[Event]]:
    """Yields a list that collects node events while the block runs."""
    api = KubernetesApi(kubeconfig, timeout=2)
    events = list[Event]()
    before: dict[str, _State] | None = None

    def poll() -> None:
        nonlocal before
        # The API is down while the only control plane restarts.
        with suppress(ApiUnavailableError):
            after = _nodes(api)
            for node, kind in _differences(before or after, after):
                events.append(Event(len(events), datetime.now(UTC), node, kind, ""))
            before = after

    with repeated(poll, _INTERVAL):
        yield events


def _nodes(api: KubernetesApi) -> dict[str, _State]:
    return {
        node.name: (node.boot_id, node.kubelet_version, node.is_cordoned)
        for node in api.list_nodes()
    }


def _differences(before: dict[str, _State], after: dict[str, _State]) -> Iterator[tuple[str, str]]:
    """Yields the node and event kind for each change, as the lab's event log would record it."""
    for node in before.keys() - after.keys():
        yield node, "reset-begin"
    for node, (boot, kubelet, is_cordoned) in after.items():
        old_boot, old_kubelet, was_cordoned = before.get(node, (boot, kubelet, False))
        if node not in before:
            yield node, "boot-end"
        elif is_cordoned and not was_cordoned:
            yield node, "cordon"
        if boot != old_boot:
            yield node, "reboot-begin"
        if kubelet != old_kubelet:
            yield node, "apply"
        if was_cordoned and not is_cordoned:
            yield node, "uncordon"
