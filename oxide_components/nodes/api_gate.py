"""The API gate: resources that follow it can count on a Kubernetes API that serves."""

from collections.abc import Iterable, Sequence
from functools import partial

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import log_warning
from oxide_components.engine.properties import Properties, Secret, is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.facts.certificates import RENEWAL, expiry_notice
from oxide_components.facts.nodes import Endpoint
from oxide_components.kubernetes.addon_guard import CLOUD_CONTROLLER, switch_off_refusals
from oxide_components.kubernetes.api import ATTACHMENTS, KubernetesApi
from oxide_components.kubernetes.talos_manifests import INVENTORY
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.startup import startup_obstacle
from oxide_components.talos.talosctl import Talosctl

from .waiting import wait_for

API_TIMEOUT = 900.0
"""Seconds that the Kubernetes API may take to serve after the bootstrap: control planes pull its images first."""

_DAEMON_SETS = "/apis/apps/v1/namespaces/kube-system/daemonsets"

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

    @property
    def id(self) -> str:
        return KubernetesApi(self.kubeconfig).servers[0]


class ApiGateLifeCycle(LifeCycle[ApiGateProps]):
    """Waits for /readyz of the kubeconfig's current context: once, and after a restore. A resource, so that it never runs in a preview."""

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
        return bool(news.restore_from) or olds.addons != news.addons

    def create(self, props: ApiGateProps) -> ApiGateProps:
        """
        Wait for the API.

        A snapshot of another cluster brings its nodes along, for which Cilium would wait in vain, and programs that work against Oxide's.
        """
        self.update(props, props)
        if props.restore_from:
            api = KubernetesApi(props.kubeconfig)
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
        return props

    def update(self, _olds: ApiGateProps, news: ApiGateProps) -> ApiGateProps:
        api = KubernetesApi(news.kubeconfig)
        server = api.servers[0]
        what = f"the Kubernetes API at {server}"
        reason, cause = partial(api.not_ready_reason, server), partial(_obstacle, news)
        wait_for(what, news.urn, API_TIMEOUT, reason, cause=cause)
        return news

    def read(self, props: ApiGateProps) -> ApiGateProps:
        """Explain why other resources fail to refresh, or are going to."""
        if notice := expiry_notice(kubeconfig=props.kubeconfig, talosconfig=props.talosconfig):
            log_warning(props.urn, f"the stack's {notice}; {RENEWAL}")
        return props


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
