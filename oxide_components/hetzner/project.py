"""
What the stack's Hetzner project has of one cluster.

If Hetzner does not answer, that is a HetznerError and never an empty list. Not seen is not gone either: the token of another project sees
nothing at all.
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
from .api import KINDS, Kind, Thing, explained
from .ownership import belongs, by_node, is_bare

REMOVAL_TIMEOUT: Final = 300.0
"""Seconds that Hetzner may refuse to delete a server: one that is just being created is locked until it is there."""

TYPE_CHANGE_TIMEOUT: Final = 1800
"""Seconds that Hetzner may take to change the type of a server."""

_JOINED: Final = ("target_already_defined",)
_LEFT: Final = ("load_balancer_target_not_found", "not_found")


class Project:
    """One cluster at Hetzner. Each method sends new requests."""

    def __init__(self, cluster: str, client: Client, uid: str | None = None) -> None:
        self.cluster, self.client, self.uid = cluster, client, uid

    @classmethod
    def of(cls, run: Run, cluster: str, patience: float = api.PATIENCE) -> Self:
        """Return the project of a cluster. Each request can take `patience` seconds."""
        return cls(cluster, api.client(run.account, patience), run.cluster(cluster).uid)

    @classmethod
    def for_preview(cls, run: Run, cluster: str) -> Self:
        """Return the project for a preview or a refresh, with one short timeout for all requests."""
        return cls(cluster, api.look(run.account), run.cluster(cluster).uid)

    def all(self, kind: Kind, selector: str | None = None) -> list[Any]:
        """Objects of a kind, whoever has created them."""
        with explained(f"{kind}s of {self.cluster}"):
            return list(api.listing(self.client, kind).get_all(label_selector=selector))

    def owns(self, thing: Any) -> bool:
        """Whether an object is the cluster's."""
        return belongs(thing.labels, self.cluster, self.uid)

    def own(self, *kinds: Kind) -> list[Thing]:
        """The cluster's objects. No selector finds them all: one that has lost the cluster's label may have its uid."""
        return [(kind, one) for kind in kinds for one in self.all(kind) if self.owns(one)]

    def namesakes(self) -> list[Thing]:
        """Objects of all clusters with this name. What creates Talos images does not count."""
        selector = f"{naming.LABEL_CLUSTER}={self.cluster},!{naming.LABEL_IMAGE}"
        found = [(kind, one) for kind in KINDS.values() for one in self.all(kind, selector)]
        # Hetzner still lists a server for some seconds after its deletion.
        return [(kind, one) for kind, one in found if getattr(one, "status", None) != "deleting"]

    def certain(self, found: Collection[Any]) -> list[Any]:
        """
        Those of some objects with the cluster's label that are certain to be its own.

        Objects without a uid are, if the cluster's other objects have its uid, or if no cluster of that name has any.
        """
        uid = self.uid
        marked = [one for one in found if uid and _uid(one) == uid]
        if unmarked := [one for one in found if _uid(one) is None]:
            uids = {_uid(one) for _, one in self.namesakes()}
            if not uids or (uid and uid in uids):
                return [*marked, *unmarked]
        return marked

    def servers(self, nodes: Collection[str] = ()) -> list[BoundServer]:
        """The cluster's servers. If somebody has taken all labels of one away, only the names of its `nodes` tell."""
        found = self.all("server")
        return [one for one in found if self.owns(one) or (one.name in nodes and is_bare(one))]

    def with_server(self, nodes: Collection[str]) -> set[str]:
        """Which of the nodes with these names have a server."""
        found = self.servers(nodes) if nodes else ()
        return {naming.node_name(one.name, one.labels) for one in found}.intersection(nodes)

    def by_node(self, recorded: Mapping[str, str] | None = None) -> dict[str, BoundServer]:
        """The cluster's servers by the names of their nodes, for some of which `recorded` has ids."""
        return by_node(self.all("server"), {self.cluster: self.uid}, recorded or {})

    def network(self, network_id: int) -> Any:
        """The network with this id; None if it is gone."""
        with explained(f"network of {self.cluster}"):
            return by_id(self.client.networks, network_id)

    def volumes(self, network_id: int) -> list[Any]:
        """Volumes of the cluster's claims, which carry its name and the id of its network."""
        selector = f"{naming.LABEL_CLUSTER}={self.cluster},{naming.LABEL_NETWORK}={network_id}"
        return self.all("volume", selector)

    def power(self, node: str, *, on: bool) -> bool:
        """Switch the server of a node on or off, and tell whether that was needed."""
        server = self.by_node().get(node)
        if server is None or on == (server.status != server.STATUS_OFF):
            return False
        with explained(node):
            (server.power_on() if on else server.power_off()).wait_until_finished()
        return True

    def change_type(self, server: BoundServer, wanted: str) -> None:
        """Change the type of a server on which nothing runs. It keeps its disk, and is restarted."""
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
        Let the API's load balancer, if there is one, send new connections to a server or not, and tell whether that was needed.

        The last target stays: without any the API is no better off than with one that is about to go down.
        """
        with explained(f"load balancer {balancer_name}"):
            found = list(filter(self.owns, self.client.load_balancers.get_all()))
            # Its first name counts only if it has lost the label of its role.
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
                # Another run was faster.
                if error.code not in (_JOINED if on else _LEFT):
                    raise
                return False
            return True


def autoscaled(servers: Collection[BoundServer], network_id: int | None) -> list[BoundServer]:
    """
    Those of a cluster's servers that its autoscaler has created, the oldest first. No Pulumi resource stands for them.

    Labels alone prove nothing: a server in a different network is somebody else's.
    """

    def is_inside(server: BoundServer) -> bool:
        if not server.private_net:
            # One that is just being created gets its network last.
            return bool(server.status != server.STATUS_RUNNING)
        return any(link.network.id == network_id for link in server.private_net)

    found = [one for one in servers if naming.NODE_GROUP_LABEL in one.labels and is_inside(one)]
    return sorted(found, key=lambda server: int(server.id))


def remove_server(server: BoundServer) -> None:
    """Delete a server; one that is gone is no error. Its client has to be patient: see `REMOVAL_TIMEOUT`."""
    with explained(f"{server.name} cannot be deleted"), api.unless_gone():
        server.delete().wait_until_finished()


def public_address(server: BoundServer) -> str:
    """A server's public IPv4 address; empty without."""
    return str(server.public_net.ipv4.ip) if server.public_net and server.public_net.ipv4 else ""


def _uid(thing: Any) -> str | None:
    return (thing.labels or {}).get(naming.LABEL_UID)


def _role(thing: Any) -> str | None:
    return (thing.labels or {}).get(naming.LABEL_ROLE)
