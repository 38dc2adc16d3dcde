"""The action that gives a server the primary IP that was reserved for it. The disk is kept."""

from oxide_components.hetzner.address_swap import AddressSwap
from oxide_components.nodes.journal import Do
from oxide_components.nodes.view import Power

from . import server_type
from .managed_node import ManagedNode


def swap_of(node: ManagedNode) -> AddressSwap:
    return AddressSwap(node.project, node.name, node.props.is_control_plane)


def change(node: ManagedNode) -> None:
    """Do not wait for the boot: this turn's clients know only a control plane's old address."""
    node.record(Do.CHANGE_ADDRESS)
    if node.view.power != Power.OFF:
        node.leave_load_balancer()
        server_type.shut_down(node, node.server())
    node.went_down = True
    node.say(f"changing the IP address of {node.name}")
    swap_of(node).exchange(node.server())
    node.project.power(node.name, on=True)
