"""Talos servers at Hetzner, with the options that keep a changed setting from ever replacing one."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from typing import Any, Self

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.engine.component import apply_all, child_options, computed, with_run_error
from oxide_components.engine.dependencies import fact, waits_for
from oxide_components.engine.properties import later
from oxide_components.facts import naming
from oxide_components.facts.nodes import PlannedNode

from .attachment import Lacking
from .deletion import SUFFIX, Deletion, DeletionProps
from .ownership import with_stack, with_uid
from .server_types import ServerTypes, ServerTypesProps
from .user_data import user_data

_AT_CREATION_ONLY = ["user_data", "image", "location", "ssh_keys", "server_type", "public_nets"]
"""
Inputs that matter when the server is made. For a changed one of the first four the provider would replace the server,
for the last two it would power it off hard, for public_nets it would even delete primary IPs. `rollout/` changes existing nodes.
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
What people set at Hetzner beside Oxide. After a refresh the provider would revert it: switch backups off, which deletes them,
or detach every node from a network that somebody has added; and it fails where two servers have each other's names. What is missing of
Oxide's own, the node's life cycle gives back.
"""


@dataclass(frozen=True, kw_only=True)
class ServerPool:
    """Declares the servers of the control planes, or of one pool of workers, from what they have in common."""

    name: str
    """Name of `parent`, the component, with which the names of its resources begin."""
    parent: pulumi.Resource
    opts: pulumi.ResourceOptions | None
    """Options of `parent`."""
    cluster: pulumi.Input[str]
    uid: pulumi.Input[str | None]
    """Uid of the cluster. New servers have it as a label already: see `ownership`."""
    ssh_key_id: pulumi.Input[str | None] = None
    spreads: pulumi.Input[bool | None] = None
    """False keeps new servers out of the placement groups, which stay for the older ones."""
    generation: int = 1
    server_type: pulumi.Input[str]
    fallback_types: Sequence[str] = ()
    """Types for new servers if `server_type` is sold out. They need `with_types`."""
    image: pulumi.Input[str]
    subnet_id: pulumi.Input[str]
    firewall_ids: pulumi.Input[Sequence[pulumi.Input[int]]]
    public: pulumi.Input[bool]
    ipv6: pulumi.Input[bool]
    rdns: str | None
    """DNS name of public addresses, with {name} for the server's name. None for Hetzner's own."""
    _types: ServerTypes | None = None
    _addresses: list[hcloud.PrimaryIp] = field(default_factory=list)
    _groups: dict[int, hcloud.PlacementGroup] = field(default_factory=dict)

    def resource_name(self, node: PlannedNode) -> str:
        return f"{naming.generation_name(self.name, self.generation)}-{node.index}"

    def with_types(self, nodes: Sequence[PlannedNode], opts: pulumi.ResourceOptions) -> Self:
        """Declare the choice between the types of these nodes, if there is one to make."""
        if not self.fallback_types:
            return self
        props = ServerTypesProps(
            cluster_name=later(self.cluster),
            uid=later(self.uid),
            pool=nodes[0].pool,
            nodes=nodes,
            server_type=later(self.server_type),
            fallback_types=self.fallback_types,
            ssh_key_id=later(self.ssh_key_id),
        )
        # The server that builds the image counts against the project's limits until it is done.
        built: Any = fact(apply_all(lambda _: None, self.image))
        options = child_options(self.parent, opts, depends_on=[built])
        return replace(self, _types=ServerTypes(f"{self.name}-types", props, options))

    def primary_ip(self, node: PlannedNode, *, protect: bool, moves: bool) -> hcloud.PrimaryIp:
        """
        An address that stays when its server goes, so that a replaced control plane has its old one.

        If it `moves`, it has no server and is replaced by one in the node's location.
        """
        # Protection at Hetzner is people's business.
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
                # Its name is unique.
                delete_before_replace=moves or None,
                # At the project's limit, the control planes that a lower number keeps have theirs.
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
        """A server that boots straight into its machine config. Hetzner chooses the addresses that are not given."""
        group = self._group(node)
        group_id = apply_all(
            lambda id_, spreads: None if spreads is False else int(id_),
            group.id,
            fact(self.spreads),
        )
        deletion = Deletion(
            self.resource_name(node) + SUFFIX,
            DeletionProps(
                cluster_name=later(self.cluster),
                name=node.name,
                labels=later(self._all_labels(node)),
                uses_subnet=later(self.subnet_id),
                uses_group=later(apply_all(_id_by_name, self._group_name(node), group.id)),
                uses_others=[self._firewalls(), *([primary_ip.id] if primary_ip else [])],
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
            image=fact(self.image),
            user_data=fact(config.apply(with_run_error(user_data))),
            ssh_keys=computed(lambda key: [key] if key else None, fact(self.ssh_key_id)),
            # The server depends on the subnet and the firewalls through its deletion.
            networks=[hcloud.ServerNetworkArgs(subnet_id=fact(self.subnet_id), ip=address)],
            public_nets=[public_net],
            firewall_ids=fact(self._firewalls()),
            placement_group_id=group_id,
            # A larger disk could never shrink again, and a node keeps nothing on it that needs the room.
            keep_disk=True,
            labels=computed(with_stack, self._labels(node)),
            opts=child_options(
                self.parent,
                opts,
                ignore_changes=[*_AT_CREATION_ONLY, *_LEFT_ALONE],
                # Names and fixed addresses are unique: the old server has to go first.
                delete_before_replace=True,
                deleted_with=deletion,
                additional_secret_outputs=["userData"],
            ),
        )
        apply_all(_tell_group, server, node.name, server.id, server.placement_group_id, group_id)
        return server

    def private_address(self, node: PlannedNode, server: hcloud.Server) -> pulumi.Output[str]:
        """A server's address in the cluster's network, from the state or else from Hetzner; empty where neither knows one."""

        def address(networks: Any, subnet_id: str, id_: str) -> Any:
            if recorded := _address_in(networks or (), subnet_id):
                return recorded
            # The provider brings no network into a state that has none, not with a refresh either.
            opts = pulumi.InvokeOptions(parent=self.parent)
            shown = hcloud.get_server_output(id=int(id_), opts=opts).recover(
                lambda error: _warn_if_gone(server, node.name, error)
            )
            return shown.apply(lambda one: _address_in(one.networks, subnet_id) if one else "")

        return apply_all(address, server.networks, self.subnet_id, server.id)

    def lacks(
        self, node: PlannedNode, server: hcloud.Server, address: pulumi.Output[str]
    ) -> pulumi.Output[Lacking]:
        """What the state misses of a server with this private address: after a failed creation, or because it was taken away."""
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
        """Entries that name a public server's addresses after it. That of IPv6 is for the network's first address, which Talos takes."""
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
        # Another program does not tell before its run.
        if self.ipv6 is True:
            found.append(entry(f"{name}-ipv6", server.ipv6_address, server_id=server.id.apply(int)))
        return found

    def _type_to_order(self, node: PlannedNode) -> pulumi.Input[str]:
        if self._types is None:
            return self.server_type

        def of_node(chosen: Mapping[str, str] | None, otherwise: str) -> str:
            return (chosen or {}).get(str(node.index), otherwise)

        return apply_all(of_node, fact(self._types.chosen), self.server_type)

    def _group(self, node: PlannedNode) -> hcloud.PlacementGroup:
        """The spread group that a node shares with up to nine others, so that one failing host takes one of them."""
        number = naming.group_index(node.index)
        if number not in self._groups:
            name = f"{naming.generation_name(self.name, self.generation)}-group-{number}"
            labels = computed(partial(naming.labels, role=node.role, pool=node.pool), self.cluster)
            props = DeletionProps(
                cluster_name=later(self.cluster),
                kind="placement group",
                name=later(self._group_name(node)),
                labels=later(computed(with_uid, labels, self.uid)),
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
        """Hetzner takes none for a server without public addresses."""
        return computed(lambda ids, ok: list(ids) if ok else [], self.firewall_ids, self.public)


def _warn_if_gone(server: hcloud.Server, name: pulumi.Input[str], error: Exception) -> None:
    """Pulumi records a server as soon as Hetzner accepts the order, and then tries to finish it."""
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
    """Only a server that is off can be put back, so that it is left to people. Some take it out where Hetzner has no room otherwise."""
    if own and there != own:
        pulumi.log.info(
            f"{name} is not in its placement group any more, so that it may fail together with others. To put it back, drain it, shut it "
            f"down, run `hcloud server add-to-placement-group --placement-group {own} {id_}` and start it",
            server,
        )


def _address_in(networks: Sequence[Any], subnet_id: str) -> str:
    """Address of a server in the cluster's network. It may be in others, in any order; a look-up names no subnets."""
    ip_range = subnet_id.partition("-")[2]
    for one in networks:
        # Of a creation that failed half-way the state has what was planned, without a MAC address.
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
) -> Lacking:
    there = labels or {}
    return Lacking(
        subnet_id="" if address else subnet_id,
        firewall_ids=[id_ for id_ in own_firewalls if id_ not in (firewall_ids or ())],
        labels={key: value for key, value in own_labels.items() if there.get(key) != value},
        name="" if name == own_name else own_name,
    )
