"""
Finds the objects that a user has deleted at Hetzner, and whose deletion would fail a destroy.

The hcloud provider crashes on a missing firewall. It fails on a missing server or placement group,
and on a subnet, network attachment or IP address that its owner no longer has. It accepts that any
other object is gone.
"""

from collections.abc import Iterable, Mapping, Set
from ipaddress import ip_address, ip_network
from typing import Any, Final

from hcloud import Client
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner import api
from oxide_components.cluster.state.records import (
    HetznerRecord,
    LoadBalancerNetworkRecord,
    ServerNetworkRecord,
)
from oxide_components.cluster.state.resource import RecordedResource
from oxide_components.cluster.state.stack_objects import StackState
from oxide_components.errors import listed

_SUBNET: Final = "hcloud:index/networkSubnet:NetworkSubnet"
_RDNS: Final = "hcloud:index/rdns:Rdns"

_ATTACHED: Final = {
    ServerNetworkRecord.type_token: api.SERVER,
    LoadBalancerNetworkRecord.type_token: api.LOAD_BALANCER,
}

_REFRESHED_RANGE: Final = "<nil>"
"""A refresh records this CIDR for a missing subnet. The subnet's deletion then succeeds."""

type _Objects = Mapping[tuple[str, str], Any]
"""The objects of a Hetzner project, by Pulumi type and ID."""


def missing_objects(client: Client, state: StackState, held_urns: Iterable[str]) -> list[str]:
    """
    Return an error message if the run needs a refresh.

    `held_urns` are the resources whose deletion waits for this check. Only their dependencies are
    checked, because the run itself may have deleted any other object.
    """
    if not state.of(*api.KINDS):
        return []
    with api.explained("the stack's resources"):
        objects = {
            (type_token, str(hetzner_object.id)): hetzner_object
            for type_token, kind in api.KINDS.items()
            for hetzner_object in api.listing(client, kind).get_all()
        }
    names = _missing(state, objects, state.with_dependencies(held_urns))
    if not names:
        return []
    return [
        f"Hetzner no longer has {listed(names)}. Update the state "
        "(`pulumi refresh --target '**hcloud:index/**'`)"
    ]


def _missing(state: StackState, objects: _Objects, urns: Set[str]) -> list[str]:
    providers = _providers_of_project(state, objects)
    names = (
        _name_if_missing(resource, objects)
        for resource in state.resources
        if resource.urn in urns
        and resource.provider in providers
        and state.calls_provider(resource)
    )
    return sorted(filter(None, names))


def _providers_of_project(state: StackState, objects: _Objects) -> set[str]:
    """
    Return the providers that have a resource among `objects`.

    Any other provider may use a different Hetzner project, or the token may be wrong. A refresh
    with a wrong token would remove existing objects from the state.
    """
    recorded = {(resource.type, resource.id) for resource in state.resources}

    def is_listed(resource: RecordedResource) -> bool:
        if resource.type == _SUBNET:
            # A network from `network.id` is in the state only through its subnets.
            network = (api.NETWORK, resource.id.partition("-")[0])
            return network in objects and network not in recorded
        hetzner_object = objects.get((resource.type, resource.id))
        return hetzner_object is not None and hetzner_object.name == _name(resource)

    return {resource.provider for resource in state.resources if is_listed(resource)}


def _name_if_missing(resource: RecordedResource, objects: _Objects) -> str | None:
    type_token = resource.type
    id_ = resource.id
    owner_id, _, part = id_.partition("-")
    if type_token in (api.FIREWALL, api.SERVER, api.PLACEMENT_GROUP):
        exists = (type_token, id_) in objects
        return None if exists else f"the {api.KINDS[type_token]} {_name(resource)}"
    if type_token == _SUBNET and part != _REFRESHED_RANGE:
        network = objects.get((api.NETWORK, owner_id))
        if network and all(subnet.ip_range != part for subnet in network.subnets):
            return f"the subnet {part}"
    elif type_token in _ATTACHED:
        owner = objects.get((_ATTACHED[type_token], owner_id))
        if owner and all(str(link.network.id) != part for link in owner.private_net):
            return f"the network attachment of {owner.name}"
    elif type_token == _RDNS and id_.startswith("s-"):
        server_id, _, address = part.partition("-")
        server = objects.get((api.SERVER, server_id))
        if server and not _has_address(server, address):
            return f"the IP address {address} of {server.name}"
    return None


def _name(resource: RecordedResource) -> str:
    """Return the name at Hetzner, or the ID if the state has the name only as a secret."""
    return resource.read_as(HetznerRecord).reported_name or resource.id


def _has_address(server: BoundServer, address: str) -> bool:
    public_net = server.public_net
    cidrs = [primary_ip.ip for primary_ip in (public_net.ipv4, public_net.ipv6) if primary_ip]
    return any(ip_address(address) in ip_network(cidr) for cidr in cidrs)
