"""
What Oxide gives a server when it is made, and what may be missing later: its place in the cluster's network, its firewall, its name and
labels.

The provider for Hetzner leaves all of that alone after the creation, because it would take away what others add.
"""

import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from hcloud.firewalls import Firewall, FirewallResource
from hcloud.networks import Network
from hcloud.servers import BoundServer, Server

from oxide_components.clients.hetzner_client import ERRORS
from oxide_components.errors import OxideError
from oxide_components.facts.naming import node_name

from .api import explained
from .project import Project

_renaming = threading.Lock()


@dataclass(frozen=True, kw_only=True)
class Lacking:
    """What a server lacks. It is true where that is anything."""

    subnet_id: str = ""
    """Subnet that it is to be in, as the provider writes it: `<id of the network>-<range>`."""
    firewall_ids: Sequence[int] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    name: str = ""
    """Cloud controllers know a node that registers anew by it."""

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
    project: Project, server_id: str, lacks: Lacking, address: str, say: Callable[[str], None]
) -> str:
    """
    Give a server what it lacks.

    Args:
        address: Its fixed address in the subnet; empty lets Hetzner choose.

    Returns:
        Its address in the subnet's network; `address` where that is not missing.
    """
    with explained(f"server {server_id}"):
        server = project.client.servers.get_by_id(int(server_id))
        if lacks.subnet_id:
            address = attached(server, lacks.subnet_id, address, say)
        for id_ in lacks.firewall_ids:
            if all(one.firewall.id != id_ for one in server.public_net.firewalls):
                say(f"gets its firewall {id_} back")
                target = FirewallResource(type="server", server=Server(id=server.id))
                for action in project.client.firewalls.apply_to_resources(
                    Firewall(id=id_), [target]
                ):
                    action.wait_until_finished()
        labels = {**server.labels, **lacks.labels}
        if lacks.labels:
            server.update(labels=labels)
        if lacks.name and lacks.name != server.name:
            _rename(project, server, lacks.name, say)
    return address


def _rename(project: Project, server: BoundServer, name: str, say: Callable[[str], None]) -> None:
    """A name that cannot be had fails no run."""
    try:
        with _renaming:
            holder = project.client.servers.get_by_name(name)
            if holder and project.owns(holder) and node_name(name, holder.labels) != name:
                # Somebody has swapped the names of two nodes. The other one gets its own in its turn.
                holder.update(name=f"{name}-{holder.id}")
            server.update(name=name)
    except ERRORS as error:
        say(f"is still called {server.name} at Hetzner: {error}")


def attached(server: BoundServer, subnet_id: str, address: str, say: Callable[[str], None]) -> str:
    """
    Attach a server to the cluster's network, unless it is in there, and start it if it waits for that.

    Returns:
        Its address there.
    """
    network, _, ip_range = subnet_id.partition("-")

    def found() -> str:
        links = server.private_net or ()
        return next((str(one.ip) for one in links if one.network.id == int(network)), "")

    if found():
        return found()
    say(
        f"{server.name} is not in the cluster's network, as after a creation that failed half-way: it is attached"
    )
    try:
        server.attach_to_network(
            Network(id=int(network)), ip=address or None, ip_range=ip_range
        ).wait_until_finished()
    except ERRORS as error:
        server.reload()
        # The answer to a request that was carried out may be lost.
        if not found():
            fix = (
                f"If another server there has {address}, detach that one (`hcloud server detach-from-network`), then run"
                if address
                else "Run"
            )
            raise OxideError(
                f"{server.name} cannot be attached to the cluster's network: Hetzner: {error}. {fix} `pulumi up` again"
            ) from None
    server.reload()
    if server.status == server.STATUS_OFF:
        # Without public addresses, a server starts once it is in its network.
        server.power_on().wait_until_finished()
    return found()
