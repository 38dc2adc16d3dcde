"""Recognizes what a cluster's controllers have created at Hetzner."""

import shlex
from collections.abc import Collection, Sequence
from ipaddress import IPv4Network, ip_address

from hcloud.load_balancers import BoundLoadBalancer
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import HetznerObject, noun
from oxide_components.clients.hetzner.balancer_owner import Owner, balancer_owner, is_in_subnets
from oxide_components.common.facts import naming
from oxide_components.engine.properties import Properties, record


@record
class ClusterNetwork(Properties):
    """A cluster's private network and subnets at Hetzner."""

    cluster_name: str
    network_id: str
    subnets: Sequence[str]
    """The CIDRs of the cluster's subnets."""

    @property
    def id(self) -> str:
        return self.cluster_name

    def has(self, resource: BoundServer | BoundLoadBalancer) -> bool:
        """Return whether a server or load balancer has an IP address in the cluster's subnets."""
        return is_in_subnets(resource, int(self.network_id), self.subnets)

    def has_address(self, address: str) -> bool:
        """Return whether an IP address is in one of the cluster's subnets."""
        return any(ip_address(address) in IPv4Network(subnet) for subnet in self.subnets)

    def owner_of(
        self, balancer: BoundLoadBalancer, other_servers: Collection[BoundServer]
    ) -> Owner:
        """
        Return whether a load balancer is that of one of this cluster's Services.

        `other_servers` are the project's servers that do not belong to the cluster.
        """
        return balancer_owner(balancer, int(self.network_id), self.subnets, other_servers)

    def in_the_way(self, resources: Sequence[HetznerObject]) -> list[str]:
        """
        Return error messages for `resources`: servers and load balancers that are attached to the
        cluster's network, but that this stack does not manage.

        Hetzner cannot delete the network while they are attached. Each message tells the user how
        to detach or delete them.
        """
        joined = [
            resource.name
            for kind, resource in resources
            if kind == "server" and resource.labels.get(naming.LABEL_CLUSTER) == self.cluster_name
        ]
        reasons = [
            f"{kind} {resource.name} does not belong to the cluster, but is attached to its network, "
            "so the network cannot be deleted. "
            f"Detach the {kind} (`hcloud {noun(kind)} detach-from-network "
            f"{shlex.quote(resource.name)} --network {self.network_id}`)"
            for kind, resource in resources
            if kind != "server" or resource.name not in joined
        ]
        if not (names := " ".join(joined)):
            return reasons
        return [
            f"the cluster has nodes that this stack does not manage: {names}. Run `pulumi destroy` "
            "in the program that created them. If that program no longer exists, delete their "
            f"servers (`hcloud server delete {names}`)",
            *reasons,
        ]
