"""The action that gives a server the primary IP that was reserved for it. The disk is kept."""

from oxide_components.cluster.hetzner.address_swap import AddressSwap
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.view import Power
from oxide_components.errors import OxideError

from . import readiness, server_type
from .cluster_node import undo_on_failure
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
    node.report(f"changing the IP address of {node.name}")
    with undo_on_failure(node.urn, node.name, lambda: _back_in_service(node), (OxideError,)):
        swap_of(node).exchange(node.server())
    node.project.power(node.name, on=True)


def _back_in_service(node: ManagedNode) -> None:
    if not node.server().public_net.primary_ipv4:
        raise OxideError("its server has no IPv4 address, and stays off")
    server_type.start(node)
    if node.view.is_down or node.view.is_new:
        # A blocked address may keep the node from becoming healthy.
        node.record(Do.START)
        node.put_back()
    else:
        readiness.recover(node)
