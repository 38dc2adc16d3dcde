"""The API gate: resources that follow it can count on a Kubernetes API that serves."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

import pulumi

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import comes_true, log_info, log_warning
from oxide_components.engine.properties import Properties, Secret, is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.facts.certificates import RENEWAL, expiry_notice, has_expired
from oxide_components.facts.nodes import Endpoint
from oxide_components.kubernetes.addon_guard import CLOUD_CONTROLLER, switch_off_refusals
from oxide_components.kubernetes.api import ATTACHMENTS, LOOK_UP_TIMEOUT, KubernetesApi
from oxide_components.kubernetes.talos_manifests import INVENTORY
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.startup import startup_obstacle
from oxide_components.talos.talosctl import Talosctl

from .waiting import wait_for

API_TIMEOUT = 900.0
"""Seconds that the Kubernetes API may take to serve after the bootstrap: control planes pull its images first."""

ELECTION_TIMEOUT = 10.0
"""Seconds that an update waits for any control plane, in case etcd is electing a leader."""

_DAEMON_SETS = "/apis/apps/v1/namespaces/kube-system/daemonsets"

_CANNOT_REFRESH = (
    "the Kubernetes API at {server} is not ready ({why}), so Helm releases and Kubernetes objects "
    "cannot be refreshed. Keep them in the state. `oxide recover` refreshes everything else and "
    "then runs `pulumi up`"
)

_CILIUM_REPLACES = ("kube-proxy", "kube-flannel")
"""DaemonSets that other tools or Talos itself run."""


@record
class ApiGateProps(Properties):
    """A cluster's API, and what may not be switched off behind it."""

    cluster_name: str
    kubeconfig: Secret = ""
    nodes: Sequence[str] = ()
    """Names of all nodes that the cluster is meant to have. Others that a snapshot brings along are deleted."""
    restore_from: str | None = None
    """Snapshot of etcd that a new cluster starts from."""
    addons: Sequence[str] = ()
    """Add-ons that must not be switched off while something needs them."""
    control_plane: Endpoint | None = None
    """The node that serves the kubeconfig's current context. Talos knows why its API is down."""
    talosconfig: Secret = ""
    can_fail_over: bool = False
    """Whether the cluster has several control planes."""
    serving: str | None = None
    """URL of the control plane that the Kubernetes provider uses. Empty if none was ready."""
    was_down: bool = False
    """Whether a refresh found that control plane down."""

    @property
    def id(self) -> str:
        return KubernetesApi(self.kubeconfig).servers[0]


class ApiGateLifeCycle(LifeCycle[ApiGateProps]):
    """
    Waits for the API of a new or restored cluster, and selects a control plane for the provider.

    The Kubernetes provider has one address, and a refresh uses the recorded one. So that a refresh
    works without that control plane, the provider gets `skipUpdateUnreachable`. That option also
    skips changes, so it is set only in runs in which this gate has found the address ready.
    """

    def check(self, olds: ApiGateProps | None, news: ApiGateProps) -> Iterable[str]:
        """Refuse to switch an add-on off that something in the cluster lives on, in the preview already."""
        if olds is None:
            return []
        _announce_renewal(olds, news)
        # Unknown in a preview that changes the control planes; the old one still gets there.
        kubeconfig = news.kubeconfig if is_known(news.kubeconfig) else olds.kubeconfig
        return switch_off_refusals(olds.addons, news.addons, kubeconfig) if kubeconfig else []

    def diff(self, olds: ApiGateProps, news: ApiGateProps) -> bool:
        """Other add-ons are recorded; a snapshot to start from may have brought the API down and up again."""
        return _needs_api(olds, news) or _needs_selection(olds, news)

    def create(self, props: ApiGateProps) -> ApiGateProps:
        """
        Wait for the API.

        A snapshot of another cluster brings its nodes along, for which Cilium would wait in vain, and programs that work against Oxide's.
        """
        api = KubernetesApi(props.kubeconfig)
        # The providers of the user's program connect to the first control plane next.
        _wait_for_any(api, api.servers[:1], props)
        if props.restore_from:
            for node in api.list_nodes():
                if node.name not in props.nodes:
                    api.delete_node(node.name)
            for one in api.items(ATTACHMENTS):
                # Kubernetes waits for minutes before it takes a volume from a silent node.
                if one["spec"]["nodeName"] not in props.nodes:
                    api.call("DELETE", f"{ATTACHMENTS}/{one['metadata']['name']}")
            # The old cluster's manifests are not in the new machine configs. If its inventory
            # stayed, a manual `talosctl upgrade-k8s` would delete their objects, such as Cilium.
            api.call("DELETE", INVENTORY)
            for name in _CILIUM_REPLACES:
                api.call("DELETE", f"{_DAEMON_SETS}/{name}")
            if CLOUD_CONTROLLER in props.addons:
                api.call("DELETE", f"{_DAEMON_SETS}/hcloud-cloud-controller-manager")
        return replace(props, serving=api.servers[0])

    def update(self, olds: ApiGateProps, news: ApiGateProps) -> ApiGateProps:
        if _needs_api(olds, news):
            api = KubernetesApi(news.kubeconfig)
            _wait_for_any(api, api.servers, news)
        return _selected(olds, news, ELECTION_TIMEOUT)

    def previewed(self, olds: ApiGateProps, news: ApiGateProps) -> ApiGateProps:
        return _selected(olds, news, 0) if is_known(news.kubeconfig) else news

    def read(self, props: ApiGateProps) -> ApiGateProps:
        """Explain why other resources fail to refresh, or are going to."""
        if notice := expiry_notice(kubeconfig=props.kubeconfig, talosconfig=props.talosconfig):
            log_warning(props.urn, f"the stack's {notice}; {RENEWAL}")
        if has_expired(props.kubeconfig):
            return props
        # A refresh has to work with damaged credentials, too.
        with suppress(OxideError, OSError):
            api = KubernetesApi(props.kubeconfig, LOOK_UP_TIMEOUT)
            if why := api.not_ready_reason(server := props.serving or api.servers[0]):
                if not (props.can_fail_over and props.serving):
                    log_warning(props.urn, _CANNOT_REFRESH.format(server=server, why=why))
                return replace(props, was_down=True)
        return props


def _needs_api(olds: ApiGateProps, news: ApiGateProps) -> bool:
    return bool(news.restore_from) or olds.addons != news.addons


def _needs_selection(olds: ApiGateProps, news: ApiGateProps) -> bool:
    """Whether the provider needs a new address. If the old one is ready, that takes one request."""
    if not news.run.has_program:
        return False
    if olds.can_fail_over != news.can_fail_over:
        return True
    if not news.can_fail_over or not is_known(news.kubeconfig):
        return False
    api = KubernetesApi(news.kubeconfig, LOOK_UP_TIMEOUT)
    if not olds.serving:
        return bool(_first_ready(api, api.servers))
    is_usable = olds.serving in api.servers and not olds.was_down
    return not (is_usable and _first_ready(api, [olds.serving]))


def _selected(olds: ApiGateProps, news: ApiGateProps, patience: float) -> ApiGateProps:
    """Select a control plane that is ready, preferably the same as before."""
    if not news.can_fail_over:
        return news
    api = KubernetesApi(news.kubeconfig, LOOK_UP_TIMEOUT)
    servers = sorted(api.servers, key=lambda one: one != olds.serving)
    if olds.was_down and olds.can_fail_over and olds.serving in servers:
        # In `up --refresh`, a provider that found it down stays so until its inputs change.
        servers.remove(olds.serving)
    serving = ""

    def is_found() -> bool:
        nonlocal serving
        return bool(serving := _first_ready(api, servers))

    if comes_true(is_found, patience) and olds.serving not in (None, serving):
        log_info(news.urn, f"Pulumi now uses the Kubernetes API at {serving}")
    return replace(news, serving=serving)


def _first_ready(api: KubernetesApi, servers: Sequence[str]) -> str:
    return next((one for one in servers if api.not_ready_reason(one) is None), "")


def _wait_for_any(api: KubernetesApi, servers: Sequence[str], props: ApiGateProps) -> None:
    def reason() -> str | None:
        why = api.not_ready_reason(servers[0])
        return None if why is None or _first_ready(api, servers[1:]) else why

    what = f"the Kubernetes API at {servers[0]}"
    wait_for(what, props.urn, API_TIMEOUT, reason, cause=partial(_obstacle, props))


def _announce_renewal(olds: ApiGateProps, news: ApiGateProps) -> None:
    """The providers renew credentials before the notice begins, so unchanged ones are not read."""
    old = {name: getattr(olds, name) for name in ("kubeconfig", "talosconfig")}
    if notice := expiry_notice(**{k: v for k, v in old.items() if v != getattr(news, k)}):
        fix = 'Afterwards, run `eval "$(bin/oxide access)"`'
        log_warning(news.urn, f"the stack's {notice}; this update renews them. {fix}")


def _obstacle(props: ApiGateProps) -> str:
    if (node := props.control_plane) is None:
        return ""
    with Talosctl(props.talosconfig) as talosctl:
        machine = TalosNode(talosctl, node.name, node.private_address, [node])
        return startup_obstacle(machine, is_control_plane=True)


class ApiGate(Resource[ApiGateProps], life_cycle=ApiGateLifeCycle):
    """Exists once the Kubernetes API has served."""

    serving: pulumi.Output[str | None]
    """URL of a control plane that was ready in this run; empty if none was."""
