"""
Repairs drift of a server's network attachment, firewalls, name and labels.

Oxide tells the hcloud provider to ignore changes to these properties once the server exists,
because the provider would also remove networks, firewalls and labels that users have added. This
module restores only Oxide's own values.
"""

import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from hcloud.firewalls import Firewall, FirewallResource
from hcloud.networks import Network
from hcloud.servers import BoundServer, Server

from oxide_components.clients.hetzner.api import explained
from oxide_components.clients.hetzner.client import ERRORS
from oxide_components.common.facts.naming import node_name
from oxide_components.errors import OxideError

from .project import Project

_renaming = threading.Lock()


@dataclass(frozen=True, kw_only=True)
class ServerDrift:
    """
    The network attachment, firewalls, labels and name that a server should have but does not.

    Empty fields need no repair. An instance is truthy if any field needs one.
    """

    subnet_id: str = ""
    """The subnet to attach the server to, in the provider's format `<network ID>-<CIDR>`."""
    firewall_ids: Sequence[int] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    name: str = ""
    """
    The name that the server should have, or empty if it has not been renamed. The name matters
    because, when a node registers again, the cloud controller manager looks up its server by name.
    """

    def __bool__(self) -> bool:
        return bool(self.subnet_id or self.firewall_ids or self.labels or self.name)

    def __str__(self) -> str:
        parts = {
            "its network": self.subnet_id,
            "its firewall": self.firewall_ids,
            "its labels": self.labels,
            "its name": self.name,
        }
        return ", ".join(name for name, missing in parts.items() if missing)


def restore_missing(
    project: Project,
    server_id: str,
    drift: ServerDrift,
    address: str,
    report: Callable[[str], None],
) -> str:
    """
    Restore a server's missing network attachment, firewalls, labels and name.

    `address` is the server's static IP address in the subnet, or empty to let Hetzner choose. If
    the network attachment was missing, return the private IP address that the server has now.
    Otherwise return `address` unchanged.
    """
    with explained(f"server {server_id}"):
        server = project.client.servers.get_by_id(int(server_id))
        if drift.subnet_id:
            address = attached(server, drift.subnet_id, address, report)
        for id_ in drift.firewall_ids:
            if all(applied.firewall.id != id_ for applied in server.public_net.firewalls or ()):
                report(f"reapplying firewall {id_}")
                target = FirewallResource(type="server", server=Server(id=server.id))
                for action in project.client.firewalls.apply_to_resources(
                    Firewall(id=id_), [target]
                ):
                    action.wait_until_finished()
        labels = {**server.labels, **drift.labels}
        if drift.labels:
            server.update(labels=labels)
        if drift.name and drift.name != server.name:
            _rename(project, server, drift.name, report)
    return address


def _rename(
    project: Project, server: BoundServer, name: str, report: Callable[[str], None]
) -> None:
    """Rename a server. A failure is logged and does not fail the run."""
    try:
        with _renaming:
            holder = project.client.servers.get_by_name(name)
            if holder and project.owns(holder) and node_name(name, holder.labels) != name:
                # Another node's server has this name, for example because two names were swapped.
                # Give that server a temporary name. Its own node's update restores the right one.
                holder.update(name=f"{name}-{holder.id}")
            server.update(name=name)
    except ERRORS as error:
        report(
            f"the server could not be renamed and is still named {server.name} at Hetzner: {error}"
        )


def attached(
    server: BoundServer, subnet_id: str, address: str, report: Callable[[str], None]
) -> str:
    """
    Attach a server to the cluster's network if needed, and return its private IP address.

    A newly attached server that is off is powered on.
    """
    network, _, ip_range = subnet_id.partition("-")

    def private_ip() -> str:
        links = server.private_net or ()
        return next((str(link.ip) for link in links if link.network.id == int(network)), "")

    if private_ip():
        return private_ip()
    report(
        f"{server.name} is not in the cluster's network, perhaps because its creation failed "
        "partway; attaching it"
    )
    try:
        server.attach_to_network(
            Network(id=int(network)), ip=address or None, ip_range=ip_range
        ).wait_until_finished()
    except ERRORS as error:
        server.reload()
        # The request may have succeeded even though its response was lost.
        if not private_ip():
            fix = (
                f"If another server in the network has {address}, detach it (`hcloud server "
                "detach-from-network`), then run"
                if address
                else "Run"
            )
            raise OxideError(
                f"{server.name} cannot be attached to the cluster's network: Hetzner: {error}. "
                f"{fix} `pulumi up` again"
            ) from None
    server.reload()
    if server.status == server.STATUS_OFF:
        # A server without public IP addresses can start only once it is in a network.
        server.power_on().wait_until_finished()
    return private_ip()
