"""Derives node events from the Kubernetes API, because real nodes have no event log."""

from __future__ import annotations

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
    seen = list[Event]()
    before: dict[str, _State] | None = None

    def look() -> None:
        nonlocal before
        # The API is down while the only control plane restarts.
        with suppress(ApiUnavailableError):
            after = _nodes(api)
            for node, kind in _differences(before or after, after):
                seen.append(Event(len(seen), datetime.now(UTC), node, kind, ""))
            before = after

    with repeated(look, _INTERVAL):
        yield seen


def _nodes(api: KubernetesApi) -> dict[str, _State]:
    return {
        one.name: (one.boot_id, one.kubelet_version, one.is_cordoned) for one in api.list_nodes()
    }


def _differences(before: dict[str, _State], after: dict[str, _State]) -> Iterator[tuple[str, str]]:
    """Yields the node and event kind for each change, as the lab's event log would record it."""
    for node in before.keys() - after.keys():
        yield node, "reset-begin"
    for node, (boot, kubelet, is_out) in after.items():
        old_boot, old_kubelet, was_out = before.get(node, (boot, kubelet, False))
        if node not in before:
            yield node, "boot-end"
        elif is_out and not was_out:
            yield node, "cordon"
        if boot != old_boot:
            yield node, "reboot-begin"
        if kubelet != old_kubelet:
            yield node, "apply"
        if was_out and not is_out:
            yield node, "uncordon"
