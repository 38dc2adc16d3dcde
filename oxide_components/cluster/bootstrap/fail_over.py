"""
Selects the control plane that Pulumi's Kubernetes provider connects to.

The provider has a single endpoint, and a refresh uses the endpoint in the state. The option
`skipUpdateUnreachable` lets a refresh succeed while that endpoint is down, but then also skips
updates silently. Oxide therefore sets it only in runs in which `ApiGate` found the endpoint ready.
"""

from collections.abc import Sequence
from dataclasses import replace

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.common.process.progress import comes_true, log_info
from oxide_components.engine.properties import is_known

from .api_gate_props import ApiGateProps

ELECTION_TIMEOUT = 10.0
"""Seconds that an update waits for a ready control plane, in case etcd is electing a leader."""


def needs_selection(olds: ApiGateProps, news: ApiGateProps) -> bool:
    """Return whether to select again. Costs one request if the current control plane is ready."""
    if not news.run.is_update:
        return False
    if olds.can_fail_over != news.can_fail_over:
        return True
    if not news.can_fail_over or not is_known(news.kubeconfig):
        return False
    api = KubernetesApi(news.kubeconfig, QUICK_API_TIMEOUT)
    if not olds.serving:
        return bool(first_ready(api, api.servers))
    is_usable = olds.serving in api.servers and not olds.was_down
    return not (is_usable and first_ready(api, [olds.serving]))


def with_selection(olds: ApiGateProps, news: ApiGateProps, timeout: float) -> ApiGateProps:
    """Select a ready control plane for the Kubernetes provider, preferring the current one."""
    if not news.can_fail_over:
        return news
    api = KubernetesApi(news.kubeconfig, QUICK_API_TIMEOUT)
    servers = sorted(api.servers, key=lambda server: server != olds.serving)
    if olds.was_down and olds.can_fail_over and olds.serving in servers:
        # Select a different control plane even if the current one has recovered. In
        # `pulumi up --refresh`, once the refresh has failed to connect, the Kubernetes provider
        # treats the cluster as unreachable until the provider's inputs change.
        servers.remove(olds.serving)
    serving = ""

    def is_found() -> bool:
        nonlocal serving
        return bool(serving := first_ready(api, servers))

    if comes_true(is_found, timeout) and olds.serving not in (None, serving):
        log_info(news.urn, f"Pulumi now uses the Kubernetes API at {serving}")
    return replace(news, serving=serving)


def first_ready(api: KubernetesApi, servers: Sequence[str]) -> str:
    return next((server for server in servers if api.not_ready_reason(server) is None), "")
