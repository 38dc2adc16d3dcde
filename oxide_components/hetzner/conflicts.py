"""Servers and load balancers of others that have a name, or an address in the cluster's network, which a run is to give out."""

import shlex
from collections.abc import Iterator, Mapping

from oxide_components.engine.run import Run
from oxide_components.errors import OxideError
from oxide_components.facts.naming import api_load_balancer_name

from .api import Thing, noun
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
    Why names or addresses cannot be had, a text for each; none if Hetzner does not say.

    Args:
        wanted: Names of servers, and of the API's load balancer, with their addresses; empty where Hetzner chooses.
        network_id: Id of the network. 0 is for that of the cluster's own, if there is one yet.
        names: Whether nobody can have these names yet.
    """
    if not wanted:
        return []
    try:
        project = Project.for_preview(run, cluster_name)
        servers = project.all("server")
        networks = [network_id] if network_id else [one.id for _, one in project.own("network")]
        things: list[Thing] = [("server", one) for one in servers]
        things += [("load balancer", one) for one in project.all("load balancer")]
    except OxideError:
        return []
    others = [(kind, one) for kind, one in things if not project.owns(one)]
    found = []
    if names:
        balancer = api_load_balancer_name(cluster_name)
        found += [
            f"{kind} {one.name} has a name that the cluster needs, and is not the cluster's. Give it a different one "
            f"(`hcloud {noun(kind)} update {shlex.quote(one.name)} --name my-{shlex.quote(one.name)}`), or choose another clusterName"
            for kind, one in others
            if one.name in wanted and (kind == "load balancer") == (one.name == balancer)
        ]
        found += [
            f"{one.name}: somebody has given this name to the server of {node}, and a new node needs it. Set that one's back: "
            f"`hcloud server update {one.id} --name {node}`"
            for node, one in by_node(servers, {cluster_name: project.uid}, {}).items()
            if one.name in wanted.keys() - {node}
        ]
    return [*found, *_taken_addresses(wanted, others, networks)]


def _taken_addresses(
    wanted: Mapping[str, str], others: list[Thing], networks: list[int]
) -> Iterator[str]:
    heirs = {address: name for name, address in wanted.items() if address}
    for kind, one in others:
        for link in one.private_net or ():
            for address in (link.ip, *(getattr(link, "alias_ips", None) or ())):
                heir = heirs.get(str(address))
                # Somebody may have taken the labels of the cluster's own away, and the next run gives them back.
                if heir and heir != one.name and link.network.id in networks:
                    yield (
                        f"{kind} {one.name} has {address} in the cluster's network, which {heir} is to get. Take it out (`hcloud {noun(kind)} "
                        f"detach-from-network {shlex.quote(one.name)} --network {link.network.id}`); it may come back with a different address"
                    )
