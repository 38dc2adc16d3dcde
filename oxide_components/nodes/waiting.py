"""Waiting for a cluster whose APIs may be away meanwhile, and whose nodes Talos may have given up."""

import time
from collections.abc import Callable
from contextlib import suppress

from oxide_components.engine.progress import comes_true, log_progress, log_warning, wait_until
from oxide_components.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.talosctl import TalosError

REVIVAL_INTERVAL = 60.0
"""Seconds between two looks at what Talos may have given up, which it never does before two minutes have passed."""

API_DOWN_AFTER = 20.0
"""Seconds without an answer after which a node may restart without a drain, to repair the API."""


def wait_for(
    what: str,
    urn: str | None,
    timeout: float,
    reason: Callable[[], str | None],
    revive: Callable[[], object] = lambda: None,
    cause: Callable[[], str] = lambda: "",
) -> None:
    """
    Like `wait_until`, with one look in a second. If no API answers, that is the reason to wait.

    Args:
        revive: Starts again what Talos has given up; it is called once a minute.
        cause: Looks for the cause behind the reason, once a minute and when time is up.
    """
    next_revival = time.monotonic() + REVIVAL_INTERVAL
    last = ""

    def reason_to_wait() -> str | None:
        nonlocal next_revival, last
        try:
            why = reason()
        except (ApiUnavailableError, TalosError) as error:
            why = str(error)
        last = why or ""
        if why is not None and time.monotonic() >= next_revival:
            next_revival = time.monotonic() + REVIVAL_INTERVAL
            with suppress(TalosError):
                revive()
            if found := explained():
                log_progress(urn, f"waiting for {what}: {why}{found}")
        return why

    def explained() -> str:
        found = cause()
        return f"; {found}" if found and found not in last else ""

    wait_until(what, urn, timeout, reason_to_wait, interval=1, hint=explained)


def is_api_down(api: KubernetesApi, node: str) -> bool:
    """Whether the API answers no query about a node for `API_DOWN_AFTER` seconds."""

    def answers() -> bool:
        with suppress(ApiUnavailableError):
            api.node(node)
            return True
        return False

    return not comes_true(answers, API_DOWN_AFTER)


def revive_kubelet(machine: TalosNode, urn: str | None) -> None:
    """Start a node's kubelet again where Talos has given it up, as it does when no registry has its image for two minutes."""
    kubelet = machine.service("kubelet")
    if kubelet.is_given_up:
        machine.run("service", "kubelet", "start")
        log_warning(urn, f"{machine.name}: its kubelet is started again: {kubelet.event}")
