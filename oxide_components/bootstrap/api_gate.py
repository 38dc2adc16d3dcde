"""
The `ApiGate` resource, which waits until the Kubernetes API is ready.

Resources that need the API depend on it.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

import pulumi

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import comes_true, log_info, log_warning
from oxide_components.engine.properties import Properties, Secret, is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.facts.certificates import expiry_notice, has_expired, renewal_advice
from oxide_components.facts.nodes import Endpoint
from oxide_components.kubernetes.addon_guard import CLOUD_CONTROLLER, switch_off_refusals
from oxide_components.kubernetes.api import ATTACHMENTS, LOOK_UP_TIMEOUT, KubernetesApi
from oxide_components.kubernetes.helm_history import KnowsReleases, incomplete_releases
from oxide_components.kubernetes.talos_manifests import INVENTORY
from oxide_components.nodes.waiting import no_server_reason, wait_for
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.startup import startup_obstacle
from oxide_components.talos.talosctl import Talosctl

API_TIMEOUT = 900.0
"""
Seconds to wait for the Kubernetes API after the etcd bootstrap. This includes the time to pull the
images of the control plane components.
"""

ELECTION_TIMEOUT = 10.0
"""Seconds that an update waits for a ready control plane, in case etcd is electing a leader."""

_DAEMON_SETS = "/apis/apps/v1/namespaces/kube-system/daemonsets"

_CANNOT_REFRESH = (
    "the Kubernetes API at {server} is not ready ({why}), so Helm releases and Kubernetes objects "
    "cannot be refreshed. Do not remove them from the state. Run `oxide recover`, which refreshes "
    "all other resources and then runs `pulumi up`"
)

_CILIUM_REPLACES = ("kube-proxy", "kube-flannel")
"""
DaemonSets that Cilium replaces. They are deleted after a restore, because the etcd snapshot of
another cluster can contain them.
"""


@record
class ApiGateProps(Properties):
    """The credentials of a cluster's Kubernetes API, and the enabled add-ons."""

    cluster_name: str
    kubeconfig: Secret = ""
    nodes: Sequence[str] = ()
    """
    Names of all desired nodes. After an etcd snapshot is restored, Node objects with any other name
    are deleted.
    """
    restore_from: str | None = None
    """The etcd snapshot from which the cluster is restored, if any."""
    addons: Sequence[str] = ()
    """
    Names of the enabled add-ons that other Kubernetes objects can depend on. Disabling one of these
    add-ons is rejected while such objects exist.
    """
    control_plane: Endpoint | None = None
    """
    The control plane that the kubeconfig's current context points to. If the Kubernetes API does
    not start, Oxide asks this node's Talos API for the cause.
    """
    talosconfig: Secret = ""
    can_fail_over: bool = False
    """Whether the cluster has several control planes."""
    serving: str | None = None
    """
    URL of the API server that Pulumi's Kubernetes provider connects to. Empty if no API server was
    ready.
    """
    was_down: bool = False
    """Whether a refresh found that the API server at the `serving` URL was not ready."""
    incomplete_releases: Mapping[str, str] | None = None
    """
    See `KnowsReleases`. Entries are never removed, because that would change the release again.
    """

    @property
    def id(self) -> str:
        return KubernetesApi(self.kubeconfig).servers[0]


class ApiGateLifeCycle(LifeCycle[ApiGateProps]):
    """
    Waits for the Kubernetes API of a new or restored cluster, and selects the control plane that
    Pulumi's Kubernetes provider connects to.

    The Kubernetes provider connects to a single endpoint, and a refresh uses the endpoint that is
    saved in the state. The provider option `skipUpdateUnreachable` lets a refresh succeed while
    that endpoint is down. But with this option, the provider also skips updates silently if the
    endpoint is down. Oxide therefore sets the option only in runs in which this resource has
    verified that the endpoint is ready.
    """

    def check(self, olds: ApiGateProps | None, news: ApiGateProps) -> Iterable[str]:
        """Reject disabling an add-on that objects in the cluster still depend on."""
        if olds is None:
            return []
        _announce_renewal(olds, news)
        # If a preview changes the control planes, the new kubeconfig is unknown. Use the old one.
        kubeconfig = news.kubeconfig if is_known(news.kubeconfig) else olds.kubeconfig
        return switch_off_refusals(olds.addons, news.addons, kubeconfig) if kubeconfig else []

    def diff(self, olds: ApiGateProps, news: ApiGateProps) -> bool:
        """
        Return True if the enabled add-ons change, an etcd restore is requested, or Pulumi's
        Kubernetes provider has to connect to a different control plane.
        """
        return _needs_api(olds, news) or _needs_selection(olds, news)

    def create(self, props: ApiGateProps) -> ApiGateProps:
        """
        Wait for the Kubernetes API. If an etcd snapshot was restored, delete the objects in it that
        do not apply to this cluster.

        A snapshot of another cluster contains Node objects that Cilium would wait for forever, and
        DaemonSets that conflict with Oxide's add-ons.
        """
        api = KubernetesApi(props.kubeconfig)
        # Wait for the first control plane: the providers in the user's program connect to it.
        _wait_for_any(api, api.servers[:1], props)
        if props.restore_from:
            for node in api.list_nodes():
                if node.name not in props.nodes:
                    api.delete_node(node.name)
            for one in api.items(ATTACHMENTS):
                # Delete the VolumeAttachments of nodes that no longer exist. Otherwise Kubernetes
                # waits several minutes before it detaches their volumes.
                if one["spec"]["nodeName"] not in props.nodes:
                    api.call("DELETE", f"{ATTACHMENTS}/{one['metadata']['name']}")
            # Delete Talos' manifest inventory. The old cluster's manifests are not in the new
            # machine configs, so a manual `talosctl upgrade-k8s` would prune their objects, such as
            # Cilium.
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
        news = replace(news, incomplete_releases=olds.incomplete_releases)
        return _selected(olds, news, ELECTION_TIMEOUT)

    def previewed(self, olds: ApiGateProps, news: ApiGateProps) -> ApiGateProps:
        news = replace(news, incomplete_releases=olds.incomplete_releases)
        return _selected(olds, news, 0) if is_known(news.kubeconfig) else news

    def read(self, props: ApiGateProps) -> ApiGateProps:
        """
        Record incomplete Helm revisions. Warn if the credentials expire soon or the Kubernetes API
        is not ready.

        Expired credentials and an unready API both make the refresh of Kubernetes resources fail.
        """
        if notice := expiry_notice(kubeconfig=props.kubeconfig, talosconfig=props.talosconfig):
            log_warning(props.urn, f"the stack's {notice}; {renewal_advice(props.kubeconfig)}")
        if has_expired(props.kubeconfig):
            return props
        # A refresh must succeed even with invalid credentials.
        with suppress(OxideError, OSError):
            api = KubernetesApi(props.kubeconfig, LOOK_UP_TIMEOUT)
            if why := api.not_ready_reason(server := props.serving or api.servers[0]):
                if not (props.can_fail_over and props.serving):
                    log_warning(props.urn, _CANNOT_REFRESH.format(server=server, why=why))
                return replace(props, was_down=True)
            if found := incomplete_releases(KubernetesApi(props.kubeconfig)):
                known = props.incomplete_releases or {}
                return replace(props, incomplete_releases={**known, **found})
        return props


def _needs_api(olds: ApiGateProps, news: ApiGateProps) -> bool:
    return bool(news.restore_from) or olds.addons != news.addons


def _needs_selection(olds: ApiGateProps, news: ApiGateProps) -> bool:
    """
    Return whether the Kubernetes provider needs to connect to a different control plane.

    The check costs one request if the current control plane is ready.
    """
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


def _selected(olds: ApiGateProps, news: ApiGateProps, timeout: float) -> ApiGateProps:
    """Select a ready control plane for the Kubernetes provider, preferring the current one."""
    if not news.can_fail_over:
        return news
    api = KubernetesApi(news.kubeconfig, LOOK_UP_TIMEOUT)
    servers = sorted(api.servers, key=lambda one: one != olds.serving)
    if olds.was_down and olds.can_fail_over and olds.serving in servers:
        # Select a different control plane even if the current one has recovered. In
        # `pulumi up --refresh`, once the refresh has failed to connect, the Kubernetes provider
        # treats the cluster as unreachable until the provider's inputs change.
        servers.remove(olds.serving)
    serving = ""

    def is_found() -> bool:
        nonlocal serving
        return bool(serving := _first_ready(api, servers))

    if comes_true(is_found, timeout) and olds.serving not in (None, serving):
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
    """
    Log a warning if this update renews a kubeconfig or talosconfig that is about to expire.

    Only the credentials that this update changes are checked, because an update always renews
    credentials that are about to expire.
    """
    old = {name: getattr(olds, name) for name in ("kubeconfig", "talosconfig")}
    if notice := expiry_notice(**{k: v for k, v in old.items() if v != getattr(news, k)}):
        fix = 'Afterwards, run `eval "$(oxide access)"`'
        log_warning(news.urn, f"the stack's {notice}; this update renews them. {fix}")


def _obstacle(props: ApiGateProps) -> str:
    if (node := props.control_plane) is None:
        return ""
    if gone := no_server_reason(props.run, props.cluster_name, [node.name]):
        return gone
    with Talosctl(props.talosconfig) as talosctl:
        machine = TalosNode(talosctl, node.name, node.private_address, [node])
        return startup_obstacle(machine, is_control_plane=True)


class ApiGate(Resource[ApiGateProps], KnowsReleases, life_cycle=ApiGateLifeCycle):
    """A resource whose creation waits until the Kubernetes API is ready."""

    serving: pulumi.Output[str | None]
    """URL of a control plane that was ready in this run; empty if none was."""
