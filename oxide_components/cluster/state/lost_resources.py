"""Finds the Hetzner resources of a cluster that are missing from its stack's state."""

from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Any

from hcloud import Client

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.api import KINDS, LOAD_BALANCER, PRIMARY_IP, SERVER
from oxide_components.cluster.hetzner.ownership import by_node
from oxide_components.cluster.hetzner.project import public_address
from oxide_components.common.facts import naming
from oxide_components.common.facts.naming import LABEL_CLUSTER, LABEL_UID

from .pending_creates import PARTS, Key, existing_ids, matched, whole_of
from .records import NodeRecord, PrimaryIpRecord
from .resource import RecordedResource
from .resource_types import TYPE_PREFIX
from .servers import last_known_server_ids
from .state import State


class View:
    """Compares an exported state with the resources in the stack's Hetzner project."""

    def __init__(self, state: State, client: Client) -> None:
        self._client = client
        self._state = state
        self._server_ids = last_known_server_ids(state)
        clouds = state.of(*KINDS)
        self._recorded = {(resource.type, resource.id) for resource in clouds if resource.id}
        # Oxide's resources record server IDs, even if the servers are missing from the state.
        own = [resource for resource in state.resources if resource.type.startswith(TYPE_PREFIX)]
        server_ids = {*resource.strings_under("server_id") for resource in own}
        self._expected = self._recorded | {(SERVER, id_) for id_ in server_ids if id_.isdigit()}
        names = {*resource.strings_under("cluster_name") for resource in own}
        names.update(resource.labels.get(LABEL_CLUSTER, "") for resource in clouds)
        self._names = sorted(names - {""})

    @cached_property
    def is_elsewhere(self) -> bool:
        """
        Whether none of the resources in the state exist in the Hetzner project. That suggests that
        the token belongs to a different project.
        """
        # Match by ID, because users can remove labels. The search stops at the first match, which
        # is nearly always among the first resource type, so it rarely needs to list the other
        # types.
        return bool(self._expected) and self._expected.isdisjoint(key for key, _ in self._listed())

    @cached_property
    def servers_of_nodes(self) -> dict[str, Any]:
        """The cluster's Hetzner servers, by node name."""
        return by_node(self._client.servers.get_all(), dict.fromkeys(self._names), self._server_ids)

    @cached_property
    def _labelled(self) -> dict[Key, Any]:
        """
        The Hetzner resources that have the cluster's label, except for autoscaled servers, the
        temporary servers that build Talos images, and the interim firewall.
        """
        more = f"!{naming.NODE_GROUP_LABEL},!{naming.LABEL_IMAGE},!{naming.LABEL_INTERIM}"
        selectors = (f"{LABEL_CLUSTER}={name},{more}" for name in self._names)
        return {key: resource for selector in selectors for key, resource in self._listed(selector)}

    def _listed(self, selector: str | None = None) -> Iterator[tuple[Key, Any]]:
        for type_token, kind in KINDS.items():
            for resource in api.listing(self._client, kind).get_all(label_selector=selector):
                yield (type_token, str(resource.id)), resource

    @property
    def unrecorded(self) -> dict[Key, Any]:
        """
        The Hetzner resources that have the cluster's label but are not in the state.

        They may belong to a worker pool that another Pulumi program manages.
        """
        return {
            key: resource for key, resource in self._labelled.items() if key not in self._recorded
        }

    def lost(self, planned: Sequence[RecordedResource]) -> dict[str, str]:
        """
        Return the IDs, by URN, of the `planned` resources that already exist at Hetzner and belong
        to this cluster.

        Two clusters can have the same name, so ownership is decided by the `cluster-uid` label.
        Resources from earlier releases of Oxide lack that label. Such a resource belongs to the
        cluster if it is attached, directly or indirectly, to a resource in the state.
        """
        ours = self._connected()

        def is_own(creation: RecordedResource, key: Key) -> bool:
            uid = creation.labels.get(LABEL_UID)
            actual_uid = self.unrecorded[key].labels.get(LABEL_UID)
            return bool(actual_uid == uid if actual_uid and uid else key in ours)

        parts = [
            creation
            for creation in planned
            if creation.type in PARTS and whole_of(creation) in ours
        ]
        in_use = {
            creation.urn: str(public_net.primary_ipv4.id)
            for creation in planned
            if creation.type == PRIMARY_IP and (public_net := self.public_net_for(creation))
        }
        wholes = [
            creation
            for creation in planned
            if creation.type not in PARTS and creation.urn not in in_use
        ]
        return {
            **existing_ids(parts, self._client),
            **matched(wholes, self.unrecorded, is_own),
            **in_use,
        }

    def public_net_for(self, address: RecordedResource) -> Any | None:
        """
        Return the current `public_net` of the control plane server that a `PrimaryIp` resource is
        for.

        The resource's labels identify the control plane. Return None if the server
        is not in the state, or has no primary IPv4 address.
        """
        server = self._recorded_server(naming.node_name("", address.labels))
        return server.public_net if server and server.public_net.primary_ipv4 else None

    def moved_addresses(self) -> dict[str, str]:
        """
        Return a mapping from old to new public IP address, for each control plane whose address at
        Hetzner differs from the one in the state.
        """
        # A first update that failed has recorded the primary IPs, but no `Node` yet.
        moved = {
            primary_ip.address: str(public_net.ipv4.ip)
            for primary_ip in self._state.of(PrimaryIpRecord)
            if primary_ip.address and (public_net := self.public_net_for(primary_ip))
        }
        for node in self._state.of(NodeRecord):
            server = self._recorded_server(node.node_name)
            is_public = node.public_address != node.private_address
            if node.role == naming.ROLE_CONTROL_PLANE and is_public and server:
                moved[node.public_address] = public_address(server)
        return {before: now for before, now in moved.items() if now not in ("", before)}

    def _recorded_server(self, node: str) -> Any | None:
        """
        Return a node's server if its ID matches the state, otherwise None.

        Labels are not enough, because another cluster may have the same name.
        """
        server = self.servers_of_nodes.get(node)
        return server if server and str(server.id) == self._server_ids.get(node) else None

    def _connected(self) -> set[Key]:
        """
        Return the (type, ID) of each Hetzner resource that is known to belong to this cluster.

        These are the resources that are in the state and have the cluster's label, plus all
        resources that are attached to them directly or indirectly, as a server is attached to its
        network and firewalls.
        """
        groups = [{key, *_needs(*key, resource)} for key, resource in self._labelled.items()]
        ours = self._expected & self._labelled.keys()
        while True:
            known = ours & self._labelled.keys()
            if not (more := {*group for group in groups if group & known} - ours):
                return ours
            ours |= more


def _needs(type_token: str, _id: str, resource: Any) -> Iterator[Key]:
    """
    Yield the (type, ID) of each Hetzner resource that a server or load balancer uses:
    networks, firewalls, placement group and primary IP.
    """
    if type_token not in (SERVER, LOAD_BALANCER):
        return
    for private in resource.private_net or ():
        yield api.NETWORK, str(private.network.id)
    if type_token == LOAD_BALANCER:
        return
    if resource.placement_group:
        yield api.PLACEMENT_GROUP, str(resource.placement_group.id)
    if resource.public_net.primary_ipv4:
        yield PRIMARY_IP, str(resource.public_net.primary_ipv4.id)
    for applied in resource.public_net.firewalls or ():
        yield api.FIREWALL, str(applied.firewall.id)
