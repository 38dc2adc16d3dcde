"""Wait for a condition in a cluster, tolerating API outages and restarting failed services."""

import time
from collections.abc import Callable, Collection
from contextlib import suppress

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT
from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.talos.node_api import Service, TalosNode
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts.nodes import recreation_command
from oxide_components.common.process.failed_requests import failed_request
from oxide_components.common.process.progress import (
    comes_true,
    log_progress,
    log_warning,
    wait_until,
)
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError

GATE_TIMEOUT = 300.0
"""Seconds to wait for the other nodes to become healthy before changing a node."""

RESET_TIMEOUT = 180.0
"""Seconds to wait for a node to wipe its disk and power off."""

REVIVAL_INTERVAL = 60.0
"""Seconds between checks for services that Talos gave up on. It retries for two minutes or more."""

API_DOWN_AFTER = 20.0
"""Seconds until an unreachable Kubernetes API counts as down, and a restart may skip the drain."""


def wait_for(
    what: str,
    urn: str | None,
    timeout: float,
    reason: Callable[[], str | None],
    revive: Callable[[], object] = lambda: None,
    cause: Callable[[], str] = lambda: "",
    fix: Callable[[], str] = lambda: "",
) -> None:
    """
    Poll like `wait_until`, but keep waiting while the Kubernetes or Talos API is unreachable.

    Once a minute, `revive` restarts failed services, and `cause` explains the delay for the
    progress message. The timeout error has `cause` too, and then `fix`.
    """
    next_revival = time.monotonic() + REVIVAL_INTERVAL
    last = ""

    def reason_to_wait() -> str | None:
        nonlocal next_revival, last
        try:
            why = reason()
        except (ApiUnavailableError, TalosError) as error:
            why = failed_request(str(error))
        last = why or ""
        if why is not None and time.monotonic() >= next_revival:
            next_revival = time.monotonic() + REVIVAL_INTERVAL
            with suppress(TalosError):
                revive()
            if explanation := cause():
                log_progress(urn, f"waiting for {what}: {explanation}")
        return why

    def explained() -> str:
        explanation = cause()
        text = f"; {explanation}" if explanation and explanation not in last else ""
        advice = fix()
        return f"{text}. {advice}" if advice else text

    wait_until(what, urn, timeout, reason_to_wait, interval=1, hint=explained)


def no_server_reason(run: Run, cluster: str, names: Collection[str]) -> str:
    """Return a message with the fix if a desired node in `names` has no server, else ""."""
    declared = run.shared(Handovers, cluster).known_wanted().keys() & names
    with suppress(OxideError):
        if gone := declared - Project.of(run, cluster, LOOKUP_TIMEOUT).with_server(declared):
            command = recreation_command(*gone)
            return f"{', '.join(sorted(gone))} has no server: `{command}` creates one"
    return ""


def is_api_down(api: KubernetesApi, node: str) -> bool:
    """Return whether every request for this Node object fails for `API_DOWN_AFTER` seconds."""

    def answers() -> bool:
        with suppress(ApiUnavailableError):
            api.node(node)
            return True
        return False

    return not comes_true(answers, API_DOWN_AFTER)


def revive_kubelet(machine: TalosNode, urn: str | None) -> Service:
    """Return the kubelet's state, and start it if Talos has given up, as after failed pulls."""
    kubelet = machine.service("kubelet")
    if kubelet.is_given_up:
        machine.run_once("service", "kubelet", "start")
        log_warning(urn, f"{machine.name}: restarting its kubelet: {kubelet.event}")
    return kubelet
