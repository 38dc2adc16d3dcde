"""Removes expired temporary access, and the interim firewall of a reverted `api.access`."""

from oxide_components.clients.hetzner import api
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.hetzner.ownership import stack_label_in
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.common.facts.nodes import has_private_access
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.errors import OxideError
lazy from oxide_components.cluster.hetzner.interim_firewall import (
    has_reopened,
    remove_interim_firewall,
    seen_open_firewalls,
)
lazy from oxide_components.cluster.hetzner.temporary_access import Access, TemporaryFirewalls


def _has_second_firewall(cluster: ClusterAccess) -> bool:
    servers = Servers(cluster)
    if not (cluster.run.is_update and servers.are_known()):
        return False
    names = {node.name for node in cluster.control_planes}
    networks = [server.public_net for name, server in servers.by_node().items() if name in names]
    return any(network and len(network.firewalls or ()) > 1 for network in networks)


def _has_needless_interim(cluster: ClusterAccess) -> bool:
    if has_private_access(cluster.control_planes) or not _has_second_firewall(cluster):
        return False
    return has_reopened(seen_open_firewalls(cluster.run, cluster.cluster_name))


def expired_access(cluster: ClusterAccess) -> list[Access]:
    """Empty if Hetzner is silent."""
    if not _has_second_firewall(cluster):
        return []
    client = api.lookup_client(cluster.run.account)
    firewalls = TemporaryFirewalls(client, stack_label_in(cluster.urn), [cluster.cluster_name])
    try:
        return [access for access in firewalls.accesses() if access.has_expired]
    except OxideError as error:
        log_warning(cluster.urn, f"could not check for expired temporary access: {error}")
        return []


def announce_closing(cluster: ClusterAccess) -> bool:
    """Return whether the update closes any access."""
    expired = expired_access(cluster)
    for access in expired:
        log_info(
            cluster.urn,
            f"closes the expired temporary access of {access.address}. If you still need it, "
            "first run `oxide firewall open`",
        )
    return bool(expired) or _has_needless_interim(cluster)


def close_expired_access(cluster: ClusterAccess) -> None:
    """Only warn of a failure, which must not block the repair of a node. The next run retries."""
    for access in expired_access(cluster):
        try:
            access.remove()
        except OxideError as error:
            log_warning(cluster.urn, f"{error}. To end the access, run `{access.close_command}`")
    if _has_needless_interim(cluster):
        try:
            remove_interim_firewall(Project.of(cluster.run, cluster.cluster_name))
        except OxideError as error:
            log_warning(cluster.urn, str(error))
