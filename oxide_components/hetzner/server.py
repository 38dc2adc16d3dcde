"""Declares Talos servers at Hetzner, with options that keep a change from replacing them."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from typing import Any, Self

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.engine.component import apply_all, child_options, computed, with_run_error
from oxide_components.engine.dependencies import waits_for, without_dependencies
from oxide_components.engine.properties import as_resolved
from oxide_components.facts import naming
from oxide_components.facts.nodes import PlannedNode

from .attachment import ServerDrift
from .deletion import SUFFIX, Deletion, DeletionProps
from .ownership import with_stack, with_uid
from .server_types import ServerTypes, ServerTypesProps
from .user_data import user_data

_AT_CREATION_ONLY = ["user_data", "image", "location", "ssh_keys", "server_type", "public_nets"]
"""
The inputs that are ignored after a server is created. A change of the first four would make the
provider replace the server. A change of the last two would make it power off the server, and for
`public_nets` also delete primary IPs. `rollout/` updates existing nodes instead.
"""

_LEFT_ALONE = [
    "backups",
    "delete_protection",
    "rebuild_protection",
    "placement_group_id",
    "networks",
    "firewall_ids",
    "labels",
    "name",
]
"""
The properties that users may change at Hetzner, and that the provider must not revert after a
refresh. It would disable backups, which deletes them, or detach nodes from a network that a user
added. It also fails if two servers have swapped names. `Node` restores Oxide's own values.
"""


@dataclass(frozen=True, kw_only=True)
class ServerPool:
    """Declares the servers of the control planes or of one worker pool."""

    name: str
    """The name of the `parent` component, which prefixes the names of its resources."""
    parent: pulumi.Resource
    opts: pulumi.ResourceOptions | None
    """Options of `parent`."""
    cluster: pulumi.Input[str]
    uid: pulumi.Input[str | None]
    """The cluster's uid. `ownership` adds it to new servers as a label."""
    ssh_key_id: pulumi.Input[str | None] = None
    spreads: pulumi.Input[bool | None] = None
    """Whether new servers join placement groups. If false, the groups remain for older servers."""
    generation: int = 1
    server_type: pulumi.Input[str]
    fallback_types: Sequence[str] = ()
    """
    The server types to try for new servers if `server_type` is sold out. They are used only after a
    call to `with_types`.
    """
    image: pulumi.Input[str]
    subnet_id: pulumi.Input[str]
    firewall_ids: pulumi.Input[Sequence[pulumi.Input[int]]]
    public: pulumi.Input[bool]
    ipv6: pulumi.Input[bool]
    rdns: str | None
    """The reverse DNS name, with {name} for the server's name. None keeps Hetzner's default."""
    is_composed: bool = False
    """Whether the servers are workers of a composed cluster. See `DeletionProps`."""
    _types: ServerTypes | None = None
    _addresses: list[hcloud.PrimaryIp] = field(default_factory=list)
    _groups: dict[int, hcloud.PlacementGroup] = field(default_factory=dict)

    def resource_name(self, node: PlannedNode) -> str:
        return f"{naming.generation_name(self.name, self.generation)}-{node.index}"

    def with_types(self, nodes: Sequence[PlannedNode], opts: pulumi.ResourceOptions) -> Self:
        """
        Return a pool that chooses these nodes' types with a `ServerTypes` resource.

        Without fallback types, return this pool unchanged.
        """
        if not self.fallback_types:
            return self
        props = ServerTypesProps(
            cluster_name=as_resolved(self.cluster),
            uid=as_resolved(self.uid),
            pool=nodes[0].pool,
            nodes=nodes,
            server_type=as_resolved(self.server_type),
            fallback_types=self.fallback_types,
            ssh_key_id=as_resolved(self.ssh_key_id),
        )
        # The server that builds the image counts against the project's limits until it is done.
        built: Any = without_dependencies(apply_all(lambda _: None, self.image))
        options = child_options(self.parent, opts, depends_on=[built])
        return replace(self, _types=ServerTypes(f"{self.name}-types", props, options))

    def primary_ip(self, node: PlannedNode, *, protect: bool, moves: bool) -> hcloud.PrimaryIp:
        """
        Declare a primary IP that outlives its server, so that a replaced control plane keeps it.

        Set `moves` if the IP is not assigned to a server and is in a different location than the
        node. It is then replaced by an IP in the node's location.
        """
        # Leave Hetzner's delete protection to the user.
        ignored = ["delete_protection"] if moves else ["location", "delete_protection"]
        address = hcloud.PrimaryIp(
            f"{self.resource_name(node)}-ipv4",
            name=f"{node.name}-ipv4",
            type="ipv4",
            auto_delete=False,
            location=node.location,
            labels=self._labels(node),
            opts=child_options(
                self.parent,
                self.opts,
                protect=protect and not moves,
                ignore_changes=ignored,
                # Names are unique, so the old IP must be deleted first.
                delete_before_replace=moves or None,
                # Create the IPs in order, so that at the project's limit the lowest-numbered nodes
                # have theirs.
                depends_on=waits_for(self._addresses[-1:]),
            ),
        )
        self._addresses.append(address)
        return address

    def server(
        self,
        node: PlannedNode,
        config: pulumi.Output[str],
        primary_ip: hcloud.PrimaryIp | None,
        opts: pulumi.ResourceOptions | None,
    ) -> hcloud.Server:
        """
        Declare a server that boots with its machine config as user data.

        Hetzner assigns any IP address that is not given.
        """
        group = self._group(node)
        group_id = apply_all(
            lambda id_, spreads: None if spreads is False else int(id_),
            group.id,
            without_dependencies(self.spreads),
        )
        deletion = Deletion(
            self.resource_name(node) + SUFFIX,
            DeletionProps(
                cluster_name=as_resolved(self.cluster),
                name=node.name,
                labels=as_resolved(self._all_labels(node)),
                uses_subnet=as_resolved(self.subnet_id),
                uses_group=as_resolved(apply_all(_id_by_name, self._group_name(node), group.id)),
                uses_others=[self._firewalls(), *([primary_ip.id] if primary_ip else [])],
                is_composed=self.is_composed or None,
            ),
            child_options(self.parent, opts),
        )
        address = node.private_address or None
        public_net = hcloud.ServerPublicNetArgs(
            ipv4_enabled=self.public,
            ipv4=primary_ip.id.apply(int) if primary_ip else None,
            ipv6_enabled=computed(lambda public, ipv6: public and ipv6, self.public, self.ipv6),
        )
        server = hcloud.Server(
            self.resource_name(node),
            name=node.name,
            server_type=self._type_to_order(node),
            location=node.location,
            image=without_dependencies(self.image),
            user_data=without_dependencies(config.apply(with_run_error(user_data))),
            ssh_keys=computed(
                lambda key: [key] if key else None, without_dependencies(self.ssh_key_id)
            ),
            # No direct dependency on the subnet and the firewalls is needed: the server's
            # `Deletion` resource has it.
            networks=[
                hcloud.ServerNetworkArgs(subnet_id=without_dependencies(self.subnet_id), ip=address)
            ],
            public_nets=[public_net],
            firewall_ids=without_dependencies(self._firewalls()),
            placement_group_id=group_id,
            # Keep the disk size on a type change: a larger disk would rule out a smaller type
            # later.
            keep_disk=True,
            labels=computed(with_stack, self._labels(node)),
            opts=child_options(
                self.parent,
                opts,
                ignore_changes=[*_AT_CREATION_ONLY, *_LEFT_ALONE],
                # Names and static IP addresses are unique, so the old server must be deleted first.
                delete_before_replace=True,
                deleted_with=deletion,
                additional_secret_outputs=["userData"],
            ),
        )
        apply_all(_tell_group, server, node.name, server.id, server.placement_group_id, group_id)
        return server

    def private_address(self, node: PlannedNode, server: hcloud.Server) -> pulumi.Output[str]:
        """Return a server's private IP address from the state or from Hetzner, or "" if unknown."""

        def address(networks: Any, subnet_id: str, id_: str) -> Any:
            if recorded := _address_in(networks or (), subnet_id):
                return recorded
            # Query Hetzner: the provider never adds a network to a state without one, even in a
            # refresh.
            opts = pulumi.InvokeOptions(parent=self.parent)
            shown = hcloud.get_server_output(id=int(id_), opts=opts).recover(
                lambda error: _warn_if_gone(server, node.name, error)
            )
            return shown.apply(lambda one: _address_in(one.networks, subnet_id) if one else "")

        return apply_all(address, server.networks, self.subnet_id, server.id)

    def lacks(
        self, node: PlannedNode, server: hcloud.Server, address: pulumi.Output[str]
    ) -> pulumi.Output[ServerDrift]:
        """
        Return the drift of a server in the state: a missing network, firewall, label or name.

        `address` is its private IP address, which is empty if it is not attached.
        """
        wanted = (self.subnet_id, self._firewalls(), self._all_labels(node), node.name)
        return apply_all(
            _lacking, address, server.firewall_ids, server.labels, server.name, *wanted
        )

    def reverse_dns(
        self,
        node: PlannedNode,
        server: hcloud.Server,
        primary_ip: hcloud.PrimaryIp | None,
        opts: pulumi.ResourceOptions | None,
    ) -> list[pulumi.Resource]:
        """
        Declare the reverse DNS entries of a server's public IP addresses.

        The IPv6 entry is for the first address of the server's network, which Talos uses.
        """
        if not self.rdns:
            return []
        name, text = (
            f"{self.resource_name(node)}-rdns",
            computed(self.rdns.replace, "{name}", node.name),
        )

        def entry(name: str, address: pulumi.Output[str], **owner: Any) -> hcloud.Rdns:
            options = child_options(self.parent, opts)
            return hcloud.Rdns(name, ip_address=address, dns_ptr=text, opts=options, **owner)

        if primary_ip is None:
            found = [entry(name, server.ipv4_address, server_id=server.id.apply(int))]
        else:
            found = [entry(name, primary_ip.ip_address, primary_ip_id=primary_ip.id.apply(int))]
        # Skip the IPv6 entry unless `ipv6` is a plain True. It can be an unresolved output of
        # another program.
        if self.ipv6 is True:
            found.append(entry(f"{name}-ipv6", server.ipv6_address, server_id=server.id.apply(int)))
        return found

    def _type_to_order(self, node: PlannedNode) -> pulumi.Input[str]:
        if self._types is None:
            return self.server_type

        def of_node(chosen: Mapping[str, str] | None, otherwise: str) -> str:
            return (chosen or {}).get(str(node.index), otherwise)

        return apply_all(of_node, without_dependencies(self._types.chosen), self.server_type)

    def _group(self, node: PlannedNode) -> hcloud.PlacementGroup:
        """
        Return a node's spread placement group, declaring it on first use. It holds ten servers.
        """
        number = naming.group_index(node.index)
        if number not in self._groups:
            name = f"{naming.generation_name(self.name, self.generation)}-group-{number}"
            labels = computed(partial(naming.labels, role=node.role, pool=node.pool), self.cluster)
            props = DeletionProps(
                cluster_name=as_resolved(self.cluster),
                kind="placement group",
                name=as_resolved(self._group_name(node)),
                labels=as_resolved(computed(with_uid, labels, self.uid)),
            )
            deletion = Deletion(name + SUFFIX, props, child_options(self.parent, self.opts))
            self._groups[number] = hcloud.PlacementGroup(
                name,
                name=self._group_name(node),
                type="spread",
                labels=labels,
                opts=child_options(self.parent, self.opts, deleted_with=deletion),
            )
        return self._groups[number]

    def _group_name(self, node: PlannedNode) -> pulumi.Input[str]:
        name = partial(naming.placement_group_name, generation=self.generation)
        return computed(name, self.cluster, node.pool, naming.group_index(node.index))

    def _labels(self, node: PlannedNode) -> pulumi.Input[Mapping[str, str]]:
        labels = partial(naming.labels, role=node.role, pool=node.pool, index=node.index)
        return computed(partial(labels, generation=self.generation), self.cluster)

    def _all_labels(self, node: PlannedNode) -> pulumi.Input[Mapping[str, str]]:
        return computed(with_uid, computed(with_stack, self._labels(node)), self.uid)

    def _firewalls(self) -> pulumi.Input[Sequence[int]]:
        """Return the firewall IDs, or none for private servers, for which Hetzner rejects them."""
        return computed(lambda ids, ok: list(ids) if ok else [], self.firewall_ids, self.public)


def _warn_if_gone(server: hcloud.Server, name: pulumi.Input[str], error: Exception) -> None:
    """
    Warn if a server in the state does not exist at Hetzner.

    Pulumi records a server as soon as Hetzner accepts the order, which can still fail.
    """
    if re.search("not found|no server found", str(error), re.IGNORECASE):
        text = (
            "is in the state, but Hetzner has dropped its order or deleted it. Run "
            "`pulumi up --refresh`, which orders it again"
        )
        computed(lambda name: pulumi.log.warn(f"{name} {text}", server), name)


def _id_by_name(name: str, id_: str) -> dict[str, str]:
    return {name: id_}


def _tell_group(
    server: hcloud.Server, name: str, id_: str, there: int | None, own: int | None
) -> None:
    """
    Log how to put a server back if it is no longer in its placement group.

    Oxide does not do that itself: the server must be off, and a user may have removed it on purpose
    to find capacity.
    """
    if own and there != own:
        pulumi.log.info(
            f"{name} is no longer in its placement group, so it may share a host with other "
            "nodes. To put it back, drain it, shut it down, run `hcloud server "
            f"add-to-placement-group --placement-group {own} {id_}` and start it",
            server,
        )


def _address_in(networks: Sequence[Any], subnet_id: str) -> str:
    """
    Return a server's IP address in the cluster's subnet, or "" if it is not attached.

    The server may be in other networks too. Data from a lookup has no subnet IDs, so the CIDR is
    compared as well.
    """
    ip_range = subnet_id.partition("-")[2]
    for one in networks:
        # After a failed creation, the state has the planned attachment, without a MAC address.
        if not one.ip or one.mac_address == "":
            continue
        is_own = getattr(one, "subnet_id", None) == subnet_id
        if is_own or IPv4Address(one.ip) in IPv4Network(ip_range):
            return str(one.ip)
    return ""


def _lacking(
    address: str,
    firewall_ids: Sequence[int] | None,
    labels: Mapping[str, str] | None,
    name: str,
    subnet_id: str,
    own_firewalls: Sequence[int],
    own_labels: Mapping[str, str],
    own_name: str,
) -> ServerDrift:
    there = labels or {}
    return ServerDrift(
        subnet_id="" if address else subnet_id,
        firewall_ids=[id_ for id_ in own_firewalls if id_ not in (firewall_ids or ())],
        labels={key: value for key, value in own_labels.items() if there.get(key) != value},
        name="" if name == own_name else own_name,
    )
