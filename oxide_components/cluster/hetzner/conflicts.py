"""
Finds servers and load balancers that do not belong to the cluster, but already use a name or
private IP address that the cluster is about to use.
"""

import shlex
from collections.abc import Iterator, Mapping

from oxide_components.clients.hetzner.api import HetznerObject, noun
from oxide_components.common.facts.naming import api_load_balancer_name
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError

from .ownership import by_node
from .project import Project


def conflicts(
    run: Run,
    cluster_name: str,
    wanted: Mapping[str, str],
    network_id: int = 0,
    *,
    names: bool = True,
) -> list[str]:
    """
    Return an error message for each name or private IP address in `wanted` that another server or
    load balancer already uses.

    The list is empty if Hetzner cannot be queried.

    Args:
        wanted: Maps the name of each new server, and of the API load balancer, to its static IP
            address. The address is empty if Hetzner assigns it.
        network_id: The ID of the network in which to check the addresses. With 0, the cluster's own
            network is used, if it already exists.
        names: Whether to check the names in addition to the addresses.
    """
    if not wanted:
        return []
    try:
        project = Project.for_preview(run, cluster_name)
        servers = project.all("server")
        if network_id:
            networks = [network_id]
        else:
            networks = [network.id for _, network in project.own("network")]
        resources: list[HetznerObject] = [("server", server) for server in servers]
        resources += [
            ("load balancer", load_balancer) for load_balancer in project.all("load balancer")
        ]
    except OxideError:
        return []
    others = [(kind, resource) for kind, resource in resources if not project.owns(resource)]
    refusals = []
    if names:
        balancer = api_load_balancer_name(cluster_name)
        refusals += [
            f"{kind} {resource.name} has a name that the cluster needs, but does not belong to the "
            f"cluster. Rename it (`hcloud {noun(kind)} update {shlex.quote(resource.name)} --name "
            f"my-{shlex.quote(resource.name)}`), or choose another clusterName"
            for kind, resource in others
            if resource.name in wanted and (kind == "load balancer") == (resource.name == balancer)
        ]
        refusals += [
            f"the server of {node} was renamed to {server.name}, but a new node needs that name. "
            f"Restore the server's name: `hcloud server update {server.id} --name {node}`"
            for node, server in by_node(servers, {cluster_name: project.uid}, {}).items()
            if server.name in wanted.keys() - {node}
        ]
    return [*refusals, *_taken_addresses(wanted, others, networks)]


def _taken_addresses(
    wanted: Mapping[str, str], others: list[HetznerObject], networks: list[int]
) -> Iterator[str]:
    heirs = {address: name for name, address in wanted.items() if address}
    for kind, occupant in others:
        for link in occupant.private_net or ():
            for address in (link.ip, *(getattr(link, "alias_ips", None) or ())):
                heir = heirs.get(str(address))
                # A resource that has both the wanted name and the wanted address is the cluster's
                # own, with its labels removed. Skip it: the next run restores the labels.
                if heir and heir != occupant.name and link.network.id in networks:
                    yield (
                        f"{kind} {occupant.name} has {address} in the cluster's network, but {heir} "
                        f"needs that IP address. Detach the {kind} (`hcloud {noun(kind)} "
                        f"detach-from-network {shlex.quote(occupant.name)} --network "
                        f"{link.network.id}`); you can attach it again with a different IP address"
                    )
