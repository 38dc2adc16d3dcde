"""
Checks and announces a change of `api.access`, before an update changes anything.

`ClusterIdentity` begins the switch to private access, and `AccessClosing` ends it.
"""

from concurrent.futures import ThreadPoolExecutor
from typing import Final

from hcloud.servers import BoundServer

from oxide_components.clients.kubernetes.api import proxy_for
from oxide_components.clients.kubernetes.kubeconfig import server_url
from oxide_components.clients.kubernetes.server_names import certificate_names
from oxide_components.cluster.hetzner.interim_firewall import lacks_interim, seen_open_firewalls
from oxide_components.cluster.hetzner.ownership import stack_label_in
from oxide_components.cluster.hetzner.project import Project, endpoint_of
from oxide_components.common.facts import naming
from oxide_components.common.facts.firewall_rules import OPEN_FIREWALL_WITH_CHARTS
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.facts.ports import KUBERNETES_API_PORT, TALOS_API_PORT
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.engine.properties import is_known
from oxide_components.errors import listed
from oxide_components.messages.config_commands import set_command

from .props import IdentityProps

REOPENING: Final = (
    "api.access: public: the update first opens the firewalls. Until then, a preview cannot check "
    f"the cluster. If a chart fails it, first run `{OPEN_FIREWALL_WITH_CHARTS}`"
)

_STAY_PUBLIC: Final = set_command("api.access", "public")


def is_open(cluster: IdentityProps) -> bool:
    """Return whether a firewall opens the APIs to administrators. False if Hetzner is silent."""
    return bool(seen_open_firewalls(cluster.run, cluster.cluster_name))


def closing_refusal(olds: IdentityProps | None, news: IdentityProps) -> str | None:
    """Return an error message if private access would lock this machine out."""
    if not is_known(news.cluster_name):
        return None
    project = Project.of(news.run, news.cluster_name)
    # An unfinished switch goes on unchecked: it may have to repair a control plane, and
    # `AccessClosing` checks again.
    was_private = olds is not None and olds.has_private_access
    if was_private and not lacks_interim(seen_open_firewalls(news.run, news.cluster_name)):
        return None
    servers = project.control_planes() if olds else []
    if not servers:
        return _new_cluster_refusal(project, news)
    if reason := _unreachable_reason(servers):
        return (
            f"oxide:api.access: private would lock this machine out: {reason}. Nothing was "
            "changed. Connect your VPN, and check that it leads to this cluster's network "
            "(docs/access.md#closing-the-public-api-ports). If a control plane is down, or you "
            f"have no VPN, run {_STAY_PUBLIC}"
        )
    _announce(project, news)
    return None


def _new_cluster_refusal(project: Project, cluster: IdentityProps) -> str | None:
    if not cluster.network_id:
        reason = "Oxide would create the network"
    elif is_known(cluster.network_id) and _is_isolated(project, cluster):
        reason = f"the network {cluster.network_id} has no server or vSwitch that leads into it"
    else:
        return None
    return (
        "oxide:api.access: private: a new cluster needs a network that this machine already "
        f"reaches, but {reason}. Set network.id to a network with your VPN gateway. Or run "
        f"{_STAY_PUBLIC}, and switch once the cluster and your VPN run"
    )


def _is_isolated(project: Project, cluster: IdentityProps) -> bool:
    """Return whether no route can lead into the network. Only a proxy knows where it leads."""
    network = project.network(cluster.network_id)
    if network is None or network.servers:
        return False
    if any(subnet.vswitch_id for subnet in network.subnets or ()):
        return False
    addresses = (cluster.fixed_addresses or {}).values()
    return not any(proxy_for(server_url(address)) for address in addresses)


def _unreachable_reason(servers: list[BoundServer]) -> str | None:
    running = [endpoint_of(server) for server in servers if server.status != server.STATUS_OFF]
    if not running:
        return "no control plane is running"
    nodes = [node for node in running for _ in range(2)]
    ports = [KUBERNETES_API_PORT, TALOS_API_PORT] * len(running)
    with ThreadPoolExecutor() as threads:
        reasons = list(filter(None, threads.map(_port_reason, nodes, ports)))
    return listed(reasons, 2, " and ") or None


def _port_reason(node: Endpoint, port: int) -> str | None:
    """Another network can have the same private addresses, but not the node's public one."""
    target = f"{node.private_address}:{port}"
    if not (names := certificate_names(f"https://{target}")):
        return f"{node.name} does not answer at {target}"
    return None if node.public_address in names else f"{target} is not {node.name}"


def _announce(project: Project, cluster: IdentityProps) -> None:
    log_info(
        cluster.urn,
        "api.access: private: the public API ports close at the end of the update. Afterwards, run "
        '`eval "$(oxide access)"`',
    )
    stacks = {server.labels.get(naming.LABEL_STACK, "") for server in project.servers()}
    if others := sorted(stacks - {"", stack_label_in(cluster.urn)}):
        log_warning(
            cluster.urn,
            f"the worker pools in the stack {listed(others)} still use the public addresses. After "
            "this update, run `pulumi up` there",
        )
