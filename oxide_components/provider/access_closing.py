"""The `AccessClosing` resource, which closes the public API ports once the private ones work."""

from collections.abc import Iterable, Sequence

from oxide_components.cluster.access import ClusterAccess
from oxide_components.common.process.progress import log_info, log_warning, wait_until
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, listed
from oxide_components.messages.config_commands import set_command
lazy from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
lazy from oxide_components.clients.kubernetes.kubeconfig import server_url
lazy from oxide_components.clients.talos.talosctl import Talosctl
lazy from oxide_components.cluster.hetzner.interim_firewall import (
    is_interim,
    open_firewalls,
    remove_interim_firewall,
    seen_open_firewalls,
)
lazy from oxide_components.cluster.hetzner.ownership import stack_label_in
lazy from oxide_components.cluster.hetzner.project import Project
lazy from oxide_components.cluster.hetzner.temporary_access import TemporaryFirewalls
lazy from oxide_components.cluster.nodes.connection import answering

ANSWER_TIMEOUT = 120.0
"""Seconds to wait for the private addresses. A new load balancer first checks its targets."""


@record
class AccessClosingProps(ClusterAccess):
    """`kubeconfig` is the one for users, whose current context may be the load balancer."""

    public_providers: Sequence[str] = ()
    """The program's Kubernetes providers that the state has with a public address."""


class AccessClosingLifeCycle(LifeCycle[AccessClosingProps]):
    logs_own_diff = True

    def check(self, _olds: AccessClosingProps | None, news: AccessClosingProps) -> Iterable[str]:
        if news.public_providers and is_known(news.public_providers) and _is_open(news):
            log_warning(
                news.urn,
                "api.access: private takes another update, and the public API ports stay open "
                f"until then, because the Kubernetes provider {listed(news.public_providers)} has "
                "used them so far. Once it has the new kubeconfig, run `pulumi up` again",
            )
        return ()

    def diff(self, _olds: AccessClosingProps, news: AccessClosingProps) -> bool:
        if not (news.run.is_update and _is_open(news)):
            return False
        if not news.public_providers:
            log_info(news.urn, "closes the public API ports")
        return True

    def create(self, props: AccessClosingProps) -> AccessClosingProps:
        project = Project.of(props.run, props.cluster_name)
        firewalls = open_firewalls(project)
        if props.public_providers or not firewalls:
            return props
        if names := [firewall.name for firewall in firewalls if not is_interim(firewall)]:
            raise OxideError(
                f"the firewall {listed(names)} still opens the APIs, although the state has no "
                "such rule. Run `pulumi up --refresh`"
            )
        _await_private_way(project, props)
        remove_interim_firewall(project)
        _report(project, props)
        return props


class AccessClosing(Resource[AccessClosingProps], life_cycle=AccessClosingLifeCycle):
    """Ends the switch to `api.access: private`. It is the last step of a cluster's update."""


def _report(project: Project, props: AccessClosingProps) -> None:
    """Temporary access stays, because it can also serve other clusters of the stack."""
    stack = stack_label_in(props.urn)
    accesses = TemporaryFirewalls(project.client, stack, [props.cluster_name]).accesses()
    for access in accesses:
        log_warning(
            props.urn,
            f"the public API ports stay open to {access.address}, which has temporary access. To "
            f"end it, run `{access.close_command}`",
        )
    if not accesses:
        log_info(props.urn, "the public API ports are closed")


def _is_open(props: AccessClosingProps) -> bool:
    return is_known(props.cluster_name) and bool(seen_open_firewalls(props.run, props.cluster_name))


def _await_private_way(project: Project, props: AccessClosingProps) -> None:
    servers = project.by_node()
    off = {name for name, server in servers.items() if server.status == server.STATUS_OFF}
    nodes = [node for node in props.control_planes if node.name not in off]
    api = KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT)
    urls = [api.servers[0], *(server_url(node.address) for node in nodes)]

    def reason() -> str | None:
        for url in urls:
            if why := api.not_ready_reason(url):
                return f"{url}: {why}"
        with Talosctl(props.talosconfig) as talosctl:
            _, silence = answering(talosctl, nodes)
        return silence or None

    fix = (
        ". The public API ports are still open. Check your VPN and run `pulumi up` again, or first "
        f"run {set_command('api.access', 'public')}"
    )
    wait_until("the private addresses", props.urn, ANSWER_TIMEOUT, reason, hint=lambda: fix)
