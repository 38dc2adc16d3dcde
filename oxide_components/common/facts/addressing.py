"""Calculates the IP addresses and capacities that follow from a cluster's CIDRs."""

from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Final, TypedDict

FIRST_CONTROL_PLANE_OFFSET: Final = 11
"""
The offset of the first control plane's IP address from the start of the control plane subnet. The
addresses at offsets 1 to 10 are not assigned to nodes.
"""

KUBELET_MAX_PODS: Final = 110
"""The kubelet's default `maxPods`."""

RFC1918: Final = tuple(map(IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))


class Ranges(TypedDict):
    """The CIDRs of a cluster, as strings. They cannot be changed after the cluster is created."""

    control_subnet_cidr: str
    """The CIDR of the control plane subnet."""
    worker_subnet_cidr: str
    """The CIDR of the worker subnet."""
    pod_cidr: str
    """The CIDR of the pods' IP addresses."""
    service_cidr: str
    """The CIDR of the Services' cluster IPs."""
    node_cidr_mask_size: int
    """The prefix length of each node's block of the pod CIDR."""


@dataclass(frozen=True, kw_only=True)
class AddressPlan:
    """The CIDRs of a cluster, and the IP addresses derived from them."""

    network: IPv4Network
    """The CIDR of the Hetzner network, which contains both subnets."""
    control_subnet: IPv4Network
    """
    The subnet of the control planes and the API load balancer, which have static IP addresses.
    """
    worker_subnet: IPv4Network
    """The subnet of the workers, whose IP addresses Hetzner assigns."""
    pods: IPv4Network
    """The pod CIDR, which is divided into one block per node."""
    services: IPv4Network
    node_cidr_mask_size: int
    """The prefix length of each node's block of the pod CIDR."""
    native_routing: bool = False
    """
    Whether the Hetzner network routes pod traffic. If so, the network's CIDR must contain the pod
    CIDR.
    """

    @property
    def texts(self) -> Ranges:
        """
        The subnet, pod and service CIDRs as strings, in the form that Oxide's Pulumi components
        accept as arguments.
        """
        return Ranges(
            control_subnet_cidr=str(self.control_subnet),
            worker_subnet_cidr=str(self.worker_subnet),
            pod_cidr=str(self.pods),
            service_cidr=str(self.services),
            node_cidr_mask_size=self.node_cidr_mask_size,
        )

    @property
    def subnets(self) -> dict[str, IPv4Network]:
        """
        The control plane subnet and the worker subnet, keyed by the name of the setting that
        configures each.
        """
        return {
            "network.controlPlaneSubnet": self.control_subnet,
            "network.workerSubnet": self.worker_subnet,
        }

    @property
    def cluster_ranges(self) -> dict[str, IPv4Network]:
        """
        The pod CIDR and the service CIDR, keyed by the name of the setting that configures each.
        """
        return {"podCidr": self.pods, "serviceCidr": self.services}

    @property
    def gateway(self) -> IPv4Address:
        """The IP address of Hetzner's gateway, which is the first usable address in the network."""
        return self.network.network_address + 1

    @property
    def load_balancer_address(self) -> IPv4Address:
        """
        The static IP address of the API load balancer, which is the last usable address in the
        control plane subnet.
        """
        return self.control_subnet.broadcast_address - 1

    @property
    def control_plane_capacity(self) -> int:
        """
        The number of control planes that fit in the control plane subnet. Their IP addresses must
        be lower than that of the API load balancer.
        """
        first = int(self.control_subnet.network_address) + FIRST_CONTROL_PLANE_OFFSET
        return max(0, int(self.load_balancer_address) - first)

    @property
    def worker_capacity(self) -> int:
        usable = max(0, self.worker_subnet.num_addresses - 2)
        return usable - 1 if usable and self.gateway in self.worker_subnet else usable

    @property
    def pod_node_capacity(self) -> int:
        """The number of per-node blocks in the pod CIDR, which limits the number of nodes."""
        bits = self.node_cidr_mask_size - self.pods.prefixlen
        return 1 << bits if bits >= 0 else 0

    @property
    def pods_per_node(self) -> int:
        return max(0, (1 << (32 - self.node_cidr_mask_size)) - 2)

    def control_plane_addresses(self, count: int) -> tuple[IPv4Address, ...]:
        """Return the static private IP addresses of `count` control planes: .11, .12 and so on."""
        first = self.control_subnet.network_address + FIRST_CONTROL_PLANE_OFFSET
        return tuple(first + index for index in range(count))
