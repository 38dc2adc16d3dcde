"""
Queries and changes one cluster's resources in the stack's Hetzner project.

A failed request raises HetznerError instead of returning an empty list. Even so, an empty list does
not prove that the resources were deleted, because the API token may belong to a different project.
"""

import time
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import Any, Final, Literal, Self, cast, overload

from hcloud import APIException, Client
from hcloud.actions import ActionTimeoutException, BoundAction
from hcloud.load_balancers import BoundLoadBalancer, LoadBalancerTarget
from hcloud.networks import BoundNetwork
from hcloud.primary_ips import BoundPrimaryIP
from hcloud.servers import BoundServer, Server
from hcloud.volumes import BoundVolume

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.api import KINDS, HetznerObject, Kind, explained
from oxide_components.clients.hetzner.client import by_id
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.engine.run import Run

from .ownership import belongs, by_node, is_unlabelled

REMOVAL_TIMEOUT: Final = 300.0
"""
For how many seconds the deletion of a server is retried. Hetzner locks a server while it is being
created, and rejects the deletion during that time.
"""

_DELETION_PAUSES: Final = (1, 1, 2, 4, 4, *[8] * 14)

_JOINED: Final = ("target_already_defined",)
_LEFT: Final = ("load_balancer_target_not_found", "not_found")


class Project:
    """
    A Hetzner API client for querying and changing the resources of one cluster.

    Nothing is cached: each method sends new requests.
    """

    def __init__(self, cluster: str, client: Client, uid: str | None = None) -> None:
        self.cluster = cluster
        self.client = client
        self.uid = uid

    @classmethod
    def of(cls, run: Run, cluster: str, timeout: float = api.REQUEST_TIMEOUT) -> Self:
        """
        Return a `Project` for the named cluster, with a timeout of `timeout` seconds per request.
        """
        return cls(cluster, api.client(run.account, timeout), run.shared(Handovers, cluster).uid())

    @classmethod
    def for_preview(cls, run: Run, cluster: str) -> Self:
        """
        Return a `Project` for quick queries in a preview or a refresh. One short timeout applies to
        all of its requests together.
        """
        return cls(cluster, api.lookup_client(run.account), run.shared(Handovers, cluster).uid())

    @overload
    def all(self, kind: Literal["server"], selector: str | None = None) -> list[BoundServer]: ...

    @overload
    def all(
        self, kind: Literal["load balancer"], selector: str | None = None
    ) -> list[BoundLoadBalancer]: ...

    @overload
    def all(
        self, kind: Literal["primary IP"], selector: str | None = None
    ) -> list[BoundPrimaryIP]: ...

    @overload
    def all(self, kind: Literal["volume"], selector: str | None = None) -> list[BoundVolume]: ...

    @overload
    def all(self, kind: Kind, selector: str | None = None) -> list[Any]: ...

    def all(self, kind: Kind, selector: str | None = None) -> list[Any]:
        """
        List all resources of a kind in the Hetzner project, including those of other clusters.
        """
        with explained(f"{kind}s of {self.cluster}"):
            return list(api.listing(self.client, kind).get_all(label_selector=selector))

    def owns(self, resource: Any) -> bool:
        """Return whether a resource's labels say that it belongs to this cluster."""
        return belongs(resource.labels, self.cluster, self.uid)

    def own(self, *kinds: Kind) -> list[HetznerObject]:
        """
        List the cluster's resources of these kinds.

        A resource can be identified by the label with the cluster's unique ID or by the label with
        its name. A Hetzner label selector cannot express that "or", so all resources are fetched
        and filtered locally.
        """
        return [
            (kind, resource) for kind in kinds for resource in self.all(kind) if self.owns(resource)
        ]

    def namesakes(self) -> list[HetznerObject]:
        """
        List the resources that are labelled with this cluster's name, including those of other
        clusters with the same name.

        Temporary servers, such as those that build Talos images, are excluded.
        """
        selector = f"{naming.LABEL_CLUSTER}={self.cluster},!{naming.LABEL_IMAGE}"
        resources = [
            (kind, resource) for kind in KINDS.values() for resource in self.all(kind, selector)
        ]
        # Hetzner still lists a server for some seconds after its deletion.
        return [
            (kind, resource)
            for kind, resource in resources
            if getattr(resource, "status", None) != "deleting"
        ]

    def certain(self, resources: Collection[Any]) -> list[Any]:
        """
        Return the `resources` that certainly belong to this cluster, and not to another
        cluster with the same name.

        A resource that is labelled with this cluster's unique ID (uid) is always included. Whether
        resources without a uid label are included depends on `namesakes`, the resources that are
        labelled with this cluster's name. They are included if one of the namesakes has this
        cluster's uid, or if there are no namesakes.
        """
        uid = self.uid
        marked = [resource for resource in resources if uid and _uid(resource) == uid]
        if unmarked := [resource for resource in resources if _uid(resource) is None]:
            uids = {_uid(namesake) for _, namesake in self.namesakes()}
            if not uids or (uid and uid in uids):
                return [*marked, *unmarked]
        return marked

    def servers(self, nodes: Collection[str] = ()) -> list[BoundServer]:
        return self.own_among(self.all("server"), nodes)

    def own_among(
        self, servers: Iterable[BoundServer], nodes: Collection[str]
    ) -> list[BoundServer]:
        """Return the cluster's servers, and those without cluster labels that `nodes` names."""
        return [
            server
            for server in servers
            if self.owns(server) or (server.name in nodes and is_unlabelled(server))
        ]

    def with_server(self, nodes: Collection[str]) -> set[str]:
        """Return the subset of the node names in `nodes` for which a server exists at Hetzner."""
        servers = self.servers(nodes) if nodes else ()
        names = {naming.node_name(server.name, server.labels) for server in servers}
        return names.intersection(nodes)

    def by_node(self, recorded: Mapping[str, str] | None = None) -> dict[str, BoundServer]:
        """
        Return the cluster's servers by node name.

        `recorded` maps node names to the server IDs in the Pulumi state, so that a server is found
        even if its labels were removed.
        """
        return by_node(self.all("server"), {self.cluster: self.uid}, recorded or {})

    def control_planes(self) -> list[BoundServer]:
        return [server for server in self.servers() if _role(server) == naming.ROLE_CONTROL_PLANE]

    def network(self, network_id: int) -> BoundNetwork | None:
        """Return the network with this ID, or None if it does not exist."""
        with explained(f"network of {self.cluster}"):
            return by_id(self.client.networks, network_id)

    def volumes(self, network_id: int) -> list[BoundVolume]:
        """
        List the Hetzner volumes that back the cluster's PVCs. They are identified by their labels
        with the cluster's name and the network's ID.
        """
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

    def set_target(self, balancer_name: str, server_id: int, *, on: bool) -> bool:
        """
        Add a server to the targets of the API load balancer, or remove it if `on` is false. Return
        whether the targets changed.

        The last target is never removed: a load balancer without targets cannot serve requests
        either, so the removal would gain nothing.
        """
        with explained(f"load balancer {balancer_name}"):
            balancers = list(filter(self.owns, self.client.load_balancers.get_all()))
            # Match by name only if the load balancer has lost its role label.
            ours = [
                candidate
                for candidate in balancers
                if _role(candidate) == naming.ROLE_CONTROL_PLANE
            ]
            namesakes = [candidate for candidate in balancers if candidate.name == balancer_name]
            balancer = next(iter(ours or namesakes), None)
            if balancer is None:
                return False
            targets = {target.server.id for target in balancer.targets or () if target.server}
            if on == (server_id in targets) or targets == {server_id}:
                return False
            # hcloud asks for a bound server, but sends only its ID.
            server = cast(BoundServer, Server(id=server_id))
            target = LoadBalancerTarget("server", server, use_private_ip=True)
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
    Return those of `servers` that the cluster autoscaler created, oldest first.

    Such servers are not Pulumi resources, and are recognized by their node group label. A server
    that has the label but is attached only to networks other than `network_id` is excluded.
    """

    def is_inside(server: BoundServer) -> bool:
        if not server.private_net:
            # Include a server that is still starting: it is attached to its network last.
            return bool(server.status != server.STATUS_RUNNING)
        return any(link.network.id == network_id for link in server.private_net)

    members = [
        server
        for server in servers
        if naming.NODE_GROUP_LABEL in server.labels and is_inside(server)
    ]
    return sorted(members, key=lambda server: int(server.id))


def add_label(servers: Iterable[BoundServer], key: str, value: str) -> None:
    with explained(f"label {key}"):
        for server in servers:
            server.update(labels={**server.labels, key: value})


def remove_server(server: BoundServer) -> None:
    """
    Delete a server if it still exists.

    `server` must have been fetched with a client whose timeout is `REMOVAL_TIMEOUT`, so that the
    deletion is retried for long enough if the server is locked.
    """
    with explained(f"{server.name} cannot be deleted"), api.unless_gone():
        wait_for_deletion(server.delete())


def wait_for_deletion(action: BoundAction) -> None:
    """
    Wait until a server is deleted, with growing pauses between the requests.

    The hcloud client polls every second. For a hundred servers, that can use half of a project's
    hourly request limit.
    """
    for pause in _DELETION_PAUSES:
        if action.status != "running":
            break
        time.sleep(pause)
        with suppress(ActionTimeoutException):
            action.wait_until_finished(max_retries=1)
            return
    action.wait_until_finished()


def public_address(server: BoundServer) -> str:
    """Return a server's public IPv4 address, or "" if it has none."""
    return str(server.public_net.ipv4.ip) if server.public_net and server.public_net.ipv4 else ""


def endpoint_of(server: BoundServer) -> Endpoint:
    """Return the name and addresses that Hetzner has for a control plane."""
    private = next((str(link.ip) for link in server.private_net), "")
    return Endpoint(
        name=naming.node_name(server.name, server.labels),
        private_address=private,
        public_address=public_address(server) or private,
    )


def _uid(resource: Any) -> str | None:
    return (resource.labels or {}).get(naming.LABEL_UID)


def _role(resource: Any) -> str | None:
    return (resource.labels or {}).get(naming.LABEL_ROLE)
