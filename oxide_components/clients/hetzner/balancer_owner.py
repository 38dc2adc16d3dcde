"""
Says whether a cluster's cloud controller has created a load balancer for a Service.

Such a load balancer has no label with the cluster's name, so its address and its targets decide.
The settings need the rule for their cost. Code above them asks `ClusterNetwork.owner_of`.
"""

from collections.abc import Collection
from enum import StrEnum
from ipaddress import IPv4Network, ip_address

from hcloud.load_balancers import BoundLoadBalancer
from hcloud.servers import BoundServer

from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL
from oxide_components.common.facts.naming import LABEL_CLUSTER


class Owner(StrEnum):
    OURS = "ours"
    FOREIGN = "foreign"
    """Not of one of this cluster's Services. That includes the load balancer of its API."""
    UNSURE = "unsure"
    """In the cluster's subnets without a server as its target, while another tool is nearby."""


def balancer_owner(
    balancer: BoundLoadBalancer,
    network_id: int,
    subnets: Collection[str],
    other_servers: Collection[BoundServer],
) -> Owner:
    """`other_servers` are the project's servers that do not belong to the cluster."""
    if SERVICE_LABEL not in balancer.labels or not is_in_subnets(balancer, network_id, subnets):
        return Owner.FOREIGN
    if targets := {target.server.id for target in balancer.targets or () if target.server}:
        # In a shared network, another cluster's load balancer can get an address there too.
        is_foreign = any(server.id in targets for server in other_servers)
        return Owner.FOREIGN if is_foreign else Owner.OURS
    # Oxide's clusters keep to their subnets, but those of other tools need not.
    has_other_tool = any(
        link.network.id == network_id
        for server in other_servers
        if LABEL_CLUSTER not in server.labels
        for link in server.private_net or ()
    )
    return Owner.UNSURE if has_other_tool else Owner.OURS


def is_in_subnets(
    resource: BoundServer | BoundLoadBalancer, network_id: int, subnets: Collection[str]
) -> bool:
    """A network may be shared with other clusters, but each subnet belongs to only one."""
    return any(
        link.network.id == network_id and ip_address(link.ip) in IPv4Network(subnet)
        for link in resource.private_net or ()
        for subnet in subnets
    )
