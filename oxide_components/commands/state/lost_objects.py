"""Finds the Hetzner resources of a cluster that are missing from its stack's state."""

from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, Final

from hcloud import Client

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.api import KINDS, LOAD_BALANCER, PRIMARY_IP, SERVER
from oxide_components.common.facts import naming
from oxide_components.common.facts.naming import LABEL_CLUSTER, LABEL_UID
from oxide_components.provider.hetzner.ownership import by_node
from oxide_components.provider.hetzner.project import public_address

from .pending_creates import PARTS, Key, PendingCreate, existing_ids, matched, whole_of

_NODE: Final = "oxide:index:Node"


class View:
    """Compares an exported state with the resources in the stack's Hetzner project."""

    def __init__(self, resources: Sequence[Mapping[str, Any]], client: Client) -> None:
        self._client = client
        self._nodes = [one.get("inputs") or {} for one in resources if one["type"] == _NODE]
        self._addresses = [one for one in resources if one["type"] == PRIMARY_IP]
        self._server_ids = _recorded_servers(resources, self._nodes)
        self._recorded = {
            (resource["type"], str(resource["id"]))
            for resource in resources
            if resource["type"] in KINDS and resource.get("id")
        }
        # Oxide's resources record server IDs, even if the servers are missing from the state.
        own = [one for one in resources if one["type"].startswith("oxide:index:")]
        servers = {(SERVER, id_) for id_ in _texts(own, "server_id") if id_.isdigit()}
        self._expected = self._recorded | servers
        clouds = [one.get("inputs") for one in resources if one["type"] in KINDS]
        self._names = sorted({*_texts(own, "cluster_name"), *_texts(clouds, LABEL_CLUSTER)})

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
        The Hetzner resources that have the cluster's label, except for autoscaled servers and the
        temporary servers that build Talos images.
        """
        more = f"!{naming.NODE_GROUP_LABEL},!{naming.LABEL_IMAGE}"
        selectors = (f"{LABEL_CLUSTER}={name},{more}" for name in self._names)
        return {key: found for selector in selectors for key, found in self._listed(selector)}

    def _listed(self, selector: str | None = None) -> Iterator[tuple[Key, Any]]:
        for type_token, kind in KINDS.items():
            for found in api.listing(self._client, kind).get_all(label_selector=selector):
                yield (type_token, str(found.id)), found

    @property
    def unrecorded(self) -> dict[Key, Any]:
        """
        The Hetzner resources that have the cluster's label but are not in the state.

        They may belong to a worker pool that another Pulumi program manages.
        """
        return {key: found for key, found in self._labelled.items() if key not in self._recorded}

    def lost(self, planned: Sequence[PendingCreate]) -> dict[str, str]:
        """
        Return the IDs, by URN, of the `planned` resources that already exist at Hetzner and belong
        to this cluster.

        Two clusters can have the same name, so ownership is decided by the `cluster-uid` label.
        Resources from earlier releases of Oxide lack that label. Such a resource belongs to the
        cluster if it is attached, directly or indirectly, to a resource in the state.
        """
        ours = self._connected()

        def is_own(one: PendingCreate, key: Key) -> bool:
            uid, theirs = one.labels.get(LABEL_UID), self.unrecorded[key].labels.get(LABEL_UID)
            return bool(theirs == uid if theirs and uid else key in ours)

        parts = [one for one in planned if one.type in PARTS and whole_of(one) in ours]
        in_use = {
            one.urn: str(found.primary_ipv4.id)
            for one in planned
            if one.type == PRIMARY_IP and (found := self.public_net_for(one.inputs))
        }
        wholes = [one for one in planned if one.type not in PARTS and one.urn not in in_use]
        return {
            **existing_ids(parts, self._client),
            **matched(wholes, self.unrecorded, is_own),
            **in_use,
        }

    def public_net_for(self, inputs: Mapping[str, Any]) -> Any | None:
        """
        Return the current `public_net` of the control plane server that a `PrimaryIp` resource is
        for.

        The labels in the resource's `inputs` identify the control plane. Return None if the server
        is not in the state, or has no primary IPv4 address.
        """
        server = self._recorded_server(naming.node_name("", inputs.get("labels") or {}))
        return server.public_net if server and server.public_net.primary_ipv4 else None

    def moved_addresses(self) -> dict[str, str]:
        """
        Return a mapping from old to new public IP address, for each control plane whose address at
        Hetzner differs from the one in the state.
        """
        # A first update that failed has recorded the primary IPs, but no `Node` yet.
        moved = {
            before: str(found.ipv4.ip)
            for one in self._addresses
            if (before := (one.get("outputs") or {}).get("ipAddress"))
            and (found := self.public_net_for(one.get("inputs") or {}))
        }
        for node in self._nodes:
            server = self._recorded_server(node.get("node_name", ""))
            is_public = node.get("public_address") != node.get("private_address")
            if node.get("role") == naming.ROLE_CONTROL_PLANE and is_public and server:
                moved[str(node["public_address"])] = public_address(server)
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
        groups = [{key, *_needs(*key, found)} for key, found in self._labelled.items()]
        ours = self._expected & self._labelled.keys()
        while True:
            known = ours & self._labelled.keys()
            if not (more := {key for group in groups if group & known for key in group} - ours):
                return ours
            ours |= more


def _recorded_servers(
    resources: Sequence[Mapping[str, Any]], nodes: Sequence[Mapping[str, Any]]
) -> dict[str, str]:
    """Return the server IDs in the state, by node name."""
    servers = [one for one in resources if one["type"] == SERVER]
    ids = {one.get("urn"): str(one["id"]) for one in servers}
    labelled = {
        name: str(one["id"])
        for one in servers
        if (name := naming.node_name("", (one.get("inputs") or {}).get("labels") or {}))
    }
    return labelled | {
        # Prefer the ID of the hcloud server resource to the ID that the `Node` resource recorded.
        # An interrupted run may have replaced the server without updating the `Node`.
        str(node["node_name"]): ids.get(node.get("server_urn", ""), str(node.get("server_id")))
        for node in nodes
        if node.get("node_name")
    }


def _texts(value: Any, name: str) -> Iterator[str]:
    """Yield every string under the key `name`, at any depth of a nested structure."""
    if isinstance(value, Mapping):
        if isinstance(found := value.get(name), str):
            yield found
        value = list(value.values())
    if isinstance(value, list):
        for inner in value:
            yield from _texts(inner, name)


def _needs(type_token: str, _id: str, found: Any) -> Iterator[Key]:
    """
    Yield the (type, ID) of each Hetzner resource that the server or load balancer `found` uses:
    networks, firewalls, placement group and primary IP.
    """
    if type_token not in (SERVER, LOAD_BALANCER):
        return
    for private in found.private_net or ():
        yield api.NETWORK, str(private.network.id)
    if type_token == LOAD_BALANCER:
        return
    if found.placement_group:
        yield api.PLACEMENT_GROUP, str(found.placement_group.id)
    if found.public_net.primary_ipv4:
        yield PRIMARY_IP, str(found.public_net.primary_ipv4.id)
    for applied in found.public_net.firewalls or ():
        yield api.FIREWALL, str(applied.firewall.id)
