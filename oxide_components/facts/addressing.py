"""The address plan of a cluster: which node gets which address."""

from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Final, TypedDict

FIRST_CONTROL_PLANE_OFFSET: Final = 11
"""Distance of the first control plane from its subnet's network address; .1 to .10 stay free."""

KUBELET_MAX_PODS: Final = 110
"""Pods that a kubelet runs unless it is configured otherwise."""

RFC1918: Final = tuple(map(IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))


class Ranges(TypedDict):
    """Ranges that a cluster has for good."""

    control_subnet_cidr: str
    """Subnet of the control planes."""
    worker_subnet_cidr: str
    """Subnet of the workers."""
    pod_cidr: str
    """Range of pod addresses."""
    service_cidr: str
    """Range of service addresses."""
    node_cidr_mask_size: int
    """Prefix length of a node's block of pod addresses."""


@dataclass(frozen=True, kw_only=True)
class AddressPlan:
    """All ranges of a cluster and the addresses that follow from them."""

    network: IPv4Network
    """The Hetzner network; contains both subnets."""
    control_subnet: IPv4Network
    """Subnet of control planes and load balancer, whose addresses are fixed."""
    worker_subnet: IPv4Network
    """Subnet of workers, whose addresses Hetzner assigns."""
    pods: IPv4Network
    """Range of pod addresses, cut into one block per node."""
    services: IPv4Network
    node_cidr_mask_size: int
    """Prefix length of a node's block of pod addresses."""
    native_routing: bool = False
    """Whether the Hetzner network routes pods, so that their range has to be a part of it."""

    @property
    def texts(self) -> Ranges:
        """The ranges of nodes, pods and services as components take them."""
        return Ranges(
            control_subnet_cidr=str(self.control_subnet),
            worker_subnet_cidr=str(self.worker_subnet),
            pod_cidr=str(self.pods),
            service_cidr=str(self.services),
            node_cidr_mask_size=self.node_cidr_mask_size,
        )

    @property
    def subnets(self) -> dict[str, IPv4Network]:
        """Those of the nodes by their settings."""
        return {
            "network.controlPlaneSubnet": self.control_subnet,
            "network.workerSubnet": self.worker_subnet,
        }

    @property
    def cluster_ranges(self) -> dict[str, IPv4Network]:
        """Those that Kubernetes gives out by their settings."""
        return {"podCidr": self.pods, "serviceCidr": self.services}

    @property
    def gateway(self) -> IPv4Address:
        """Hetzner's gateway: the first address of the network, in whatever subnet that falls."""
        return self.network.network_address + 1

    @property
    def load_balancer_address(self) -> IPv4Address:
        """Fixed address of the API load balancer: the last usable one of the control subnet."""
        return self.control_subnet.broadcast_address - 1

    @property
    def control_plane_capacity(self) -> int:
        """How many control planes fit between the first fixed address and the load balancer."""
        first = int(self.control_subnet.network_address) + FIRST_CONTROL_PLANE_OFFSET
        return max(0, int(self.load_balancer_address) - first)

    @property
    def worker_capacity(self) -> int:
        usable = max(0, self.worker_subnet.num_addresses - 2)
        return usable - 1 if usable and self.gateway in self.worker_subnet else usable

    @property
    def pod_node_capacity(self) -> int:
        """How many nodes get a block of pod addresses."""
        bits = self.node_cidr_mask_size - self.pods.prefixlen
        return 1 << bits if bits >= 0 else 0

    @property
    def pods_per_node(self) -> int:
        return max(0, (1 << (32 - self.node_cidr_mask_size)) - 2)

    def control_plane_addresses(self, count: int) -> tuple[IPv4Address, ...]:
        """Fixed private addresses of the first `count` control planes: .11, .12 and so on."""
        first = self.control_subnet.network_address + FIRST_CONTROL_PLANE_OFFSET
        return tuple(first + index for index in range(count))
