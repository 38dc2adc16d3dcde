"""
Queries and changes one cluster's resources in the stack's Hetzner project.

A failed request raises HetznerError and never returns an empty list. An empty list does not prove
that resources are gone either, because the token may belong to another project.
"""

from collections.abc import Collection, Mapping
from typing import Any, Final, Self

from hcloud import APIException, Client
from hcloud.load_balancers import LoadBalancerTarget
from hcloud.server_types import ServerType
from hcloud.servers import BoundServer, Server

from oxide_components.clients.hetzner_client import by_id
from oxide_components.engine.run import Run
from oxide_components.facts import naming

from . import api
from .api import KINDS, HetznerObject, Kind, explained
from .ownership import belongs, by_node, is_unlabelled

REMOVAL_TIMEOUT: Final = 300.0
"""The seconds for which a server's deletion is retried. A server is locked while it is created."""

TYPE_CHANGE_TIMEOUT: Final = 1800
"""Seconds that Hetzner may take to change the type of a server."""

_JOINED: Final = ("target_already_defined",)
_LEFT: Final = ("load_balancer_target_not_found", "not_found")


class Project:
    """One cluster's resources at Hetzner. Nothing is cached: each method sends new requests."""

    def __init__(self, cluster: str, client: Client, uid: str | None = None) -> None:
        self.cluster, self.client, self.uid = cluster, client, uid

    @classmethod
    def of(cls, run: Run, cluster: str, timeout: float = api.REQUEST_TIMEOUT) -> Self:
        """Return the project of a cluster, with a timeout of `timeout` seconds per request."""
        return cls(cluster, api.client(run.account, timeout), run.cluster(cluster).uid)

    @classmethod
    def for_preview(cls, run: Run, cluster: str) -> Self:
        """
        Return the project for a preview or a refresh, with one short timeout for all requests.
        """
        return cls(cluster, api.look(run.account), run.cluster(cluster).uid)

    def all(self, kind: Kind, selector: str | None = None) -> list[Any]:
        """
        List all resources of a kind in the Hetzner project, including those of other clusters.
        """
        with explained(f"{kind}s of {self.cluster}"):
            return list(api.listing(self.client, kind).get_all(label_selector=selector))

    def owns(self, thing: Any) -> bool:
        """Return whether a resource's labels say that it belongs to this cluster."""
        return belongs(thing.labels, self.cluster, self.uid)

    def own(self, *kinds: Kind) -> list[HetznerObject]:
        """
        List the cluster's resources of these kinds.

        This filters locally, because a label selector cannot match either the name or the uid.
        """
        return [(kind, one) for kind in kinds for one in self.all(kind) if self.owns(one)]

    def namesakes(self) -> list[HetznerObject]:
        """List the resources of all clusters with this name, except for image builders."""
        selector = f"{naming.LABEL_CLUSTER}={self.cluster},!{naming.LABEL_IMAGE}"
        found = [(kind, one) for kind in KINDS.values() for one in self.all(kind, selector)]
        # Hetzner still lists a server for some seconds after its deletion.
        return [(kind, one) for kind, one in found if getattr(one, "status", None) != "deleting"]

    def certain(self, found: Collection[Any]) -> list[Any]:
        """
        Return those of the resources that certainly belong to this cluster, not just to its name.

        A resource with the cluster's uid always does. One without a uid does if other resources
        have this cluster's uid, or if no cluster of this name has any resources.
        """
        uid = self.uid
        marked = [one for one in found if uid and _uid(one) == uid]
        if unmarked := [one for one in found if _uid(one) is None]:
            uids = {_uid(one) for _, one in self.namesakes()}
            if not uids or (uid and uid in uids):
                return [*marked, *unmarked]
        return marked

    def servers(self, nodes: Collection[str] = ()) -> list[BoundServer]:
        """
        List the cluster's servers, including unlabelled ones that are named like one of `nodes`.
        """
        found = self.all("server")
        return [
            one for one in found if self.owns(one) or (one.name in nodes and is_unlabelled(one))
        ]

    def with_server(self, nodes: Collection[str]) -> set[str]:
        """Return the names in `nodes` that have a server."""
        found = self.servers(nodes) if nodes else ()
        return {naming.node_name(one.name, one.labels) for one in found}.intersection(nodes)

    def by_node(self, recorded: Mapping[str, str] | None = None) -> dict[str, BoundServer]:
        """Return the cluster's servers by node name. `recorded` maps node names to known IDs."""
        return by_node(self.all("server"), {self.cluster: self.uid}, recorded or {})

    def network(self, network_id: int) -> Any:
        """Return the network with this ID, or None if it does not exist."""
        with explained(f"network of {self.cluster}"):
            return by_id(self.client.networks, network_id)

    def volumes(self, network_id: int) -> list[Any]:
        """List the volumes of the cluster's PVCs, by their cluster and network labels."""
        selector = f"{naming.LABEL_CLUSTER}={self.cluster},{naming.LABEL_NETWORK}={network_id}"
        return self.all("volume", selector)

    def power(self, node: str, *, on: bool) -> bool:
        """Power a node's server on or off, and return whether its state changed."""
        server = self.by_node().get(node)
        if server is None or on == (server.status != server.STATUS_OFF):
            return False
        with explained(node):
            (server.power_on() if on else server.power_off()).wait_until_finished()
        return True

    def change_type(self, server: BoundServer, wanted: str) -> None:
        """
        Change the type of an idle server and restart it. The disk keeps its size.
        """
        name = naming.node_name(server.name, server.labels)
        self.power(name, on=False)
        try:
            with explained(f"{name} cannot get the type {wanted}"):
                action = server.change_type(ServerType(name=wanted), upgrade_disk=False)
                action.wait_until_finished(max_retries=TYPE_CHANGE_TIMEOUT)
        finally:
            self.power(name, on=True)

    def set_target(self, balancer_name: str, server_id: int, *, on: bool) -> bool:
        """
        Add or remove a server as a target of the API load balancer. Return whether it changed.

        The last target is never removed: no target is no better than one that is about to go down.
        """
        with explained(f"load balancer {balancer_name}"):
            found = list(filter(self.owns, self.client.load_balancers.get_all()))
            # Match by name only if the load balancer has lost its role label.
            ours = [one for one in found if _role(one) == naming.ROLE_CONTROL_PLANE]
            balancer = next(iter(ours or [one for one in found if one.name == balancer_name]), None)
            if balancer is None:
                return False
            targets = {target.server.id for target in balancer.targets or () if target.server}
            if on == (server_id in targets) or targets == {server_id}:
                return False
            target = LoadBalancerTarget("server", Server(id=server_id), use_private_ip=True)
            try:
                change = balancer.add_target if on else balancer.remove_target
                change(target).wait_until_finished()
            except APIException as error:
                # Another run has already added or removed the target.
                if error.code not in (_JOINED if on else _LEFT):
                    raise
                return False
            return True


def autoscaled(servers: Collection[BoundServer], network_id: int | None) -> list[BoundServer]:
    """
    Return the servers that the cluster autoscaler created, oldest first.

    They are not Pulumi resources. A server in a different network is excluded, whatever its labels.
    """

    def is_inside(server: BoundServer) -> bool:
        if not server.private_net:
            # Include a server that is still starting: it is attached to its network last.
            return bool(server.status != server.STATUS_RUNNING)
        return any(link.network.id == network_id for link in server.private_net)

    found = [one for one in servers if naming.NODE_GROUP_LABEL in one.labels and is_inside(one)]
    return sorted(found, key=lambda server: int(server.id))


def remove_server(server: BoundServer) -> None:
    """Delete a server if it still exists. Its client needs a timeout of `REMOVAL_TIMEOUT`."""
    with explained(f"{server.name} cannot be deleted"), api.unless_gone():
        server.delete().wait_until_finished()


def public_address(server: BoundServer) -> str:
    """Return a server's public IPv4 address, or "" if it has none."""
    return str(server.public_net.ipv4.ip) if server.public_net and server.public_net.ipv4 else ""


def _uid(thing: Any) -> str | None:
    return (thing.labels or {}).get(naming.LABEL_UID)


def _role(thing: Any) -> str | None:
    return (thing.labels or {}).get(naming.LABEL_ROLE)
