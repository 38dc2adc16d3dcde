"""A typical NAT gateway: a server with a public IP that is the target of the default route."""

from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Network

from hcloud import Client
from hcloud.images import Image
from hcloud.locations import Location
from hcloud.networks import BoundNetwork, NetworkSubnet
from hcloud.server_types import ServerType
from hcloud.servers import BoundServer

from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import Stack
from tests.support.hetzner_steps import wait_for_actions


def own_network(stack: Stack, subnets: int) -> BoundNetwork:
    """Wait until the stack's own network has this many subnets, and return it."""

    def complete_network() -> BoundNetwork | None:
        network = stack.cloud.networks.get_by_name(stack.name)
        return network if network and len(network.subnets or ()) == subnets else None

    return eventually("the network is there", complete_network)


def up_with_gateway(stack: Stack, address: str) -> BoundServer:
    """
    Run `up` for a private cluster, and add the gateway that its nodes wait for once the network
    exists.
    """
    with ThreadPoolExecutor() as threads:
        gateway = threads.submit(lambda: nat_gateway(stack.cloud, own_network(stack, 2), address))
        stack.up()
    return gateway.result()


def nat_gateway(cloud: Client, network: BoundNetwork, address: str) -> BoundServer:
    """
    Create a NAT gateway in a network.

    Args:
        address: Its private IP address. A subnet for it is created if needed.
    """
    subnet = IPv4Network(f"{address}/24", strict=False)
    if str(subnet) not in {existing.ip_range for existing in network.subnets or ()}:
        wait_for_actions(network.add_subnet(NetworkSubnet(str(subnet), "cloud", "eu-central")))
    created = cloud.servers.create(
        f"nat-{network.name}",
        ServerType("cx33"),
        Image(name="ubuntu-24.04"),
        location=Location("nbg1"),
    )
    wait_for_actions(created.action, *created.next_actions)
    server = cloud.servers.get_by_id(created.server.id)
    wait_for_actions(server.attach_to_network(network, ip=address))
    return server
