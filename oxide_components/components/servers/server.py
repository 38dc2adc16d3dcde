"""
Declares the Hetzner servers of Talos nodes, with resource options that prevent Pulumi from
replacing a server when its inputs change.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from ipaddress import IPv4Address, IPv4Network
from typing import Any, Self

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.clients.hetzner.error_causes import is_missing_server
from oxide_components.cluster.hetzner.attachment import ServerDrift
from oxide_components.cluster.hetzner.custom_labels import Labels, with_custom
from oxide_components.cluster.hetzner.deletion import DeletionProps
from oxide_components.cluster.hetzner.ownership import with_stack_label, with_uid_label
from oxide_components.cluster.hetzner.stock import ServerTypesProps
from oxide_components.cluster.hetzner.user_data import user_data
from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import PlannedNode, recreation_command
from oxide_components.components.base.part import Part
from oxide_components.components.guards.moved import refuse_if_moved
from oxide_components.components.guards.replaced_servers import replacement_types
from oxide_components.components.machine_config.cluster_args import ClusterArgs
from oxide_components.engine.component import (
    apply_all,
    child_options,
    computed,
    with_run_error,
)
from oxide_components.engine.dependencies import waits_for, without_dependencies
from oxide_components.engine.properties import cast_input
from oxide_components.engine.wording import worded_for
from oxide_components.messages.own_command import spelled
from oxide_components.provider.hetzner.deletion_resource import SUFFIX, Deletion
from oxide_components.provider.hetzner.server_types import ServerTypes

from .retention import retention
from .transformations import TransformedGroup, TransformedServer

_AT_CREATION_ONLY = ["user_data", "image", "location", "ssh_keys", "server_type", "public_nets"]
"""
Server inputs whose changes Pulumi ignores once the server exists.

The hcloud provider would replace the server if `user_data`, `image`, `location` or `ssh_keys`
changed. It would power off the server if `server_type` or `public_nets` changed, and for
`public_nets` also delete primary IPs. `provider/nodes` updates existing nodes instead.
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
Server properties that users may change directly at Hetzner, and that Pulumi therefore ignores.

Otherwise the hcloud provider would revert such changes after a refresh. For example, it would
disable backups, which deletes the existing ones, or detach a server from a network that a user
added. It would also fail if two servers had swapped names. Oxide's `Node` resource restores the
network, firewalls, labels and name that Oxide needs, and applies the custom labels.
"""


@dataclass(frozen=True, kw_only=True)
class ServerPool:
    """Declares the servers of the control planes or of one worker pool."""

    parent: Part
    """The component, whose name is the prefix of the resources' names."""
    cluster: ClusterArgs
    labels: pulumi.Input[Labels | None] = None
    """The pool's custom labels. A transformation in `ownership` adds the cluster's, and its uid."""
    generation: int = 1
    server_type: pulumi.Input[str]
    fallback_types: Sequence[str] = ()
    """
    The server types to try for new servers if `server_type` is sold out. Setting this field is not
    enough: call `with_types`, and use the pool that it returns.
    """
    image: pulumi.Input[str]
    subnet_id: pulumi.Input[str]
    firewall_ids: pulumi.Input[Sequence[pulumi.Input[int]]]
    public: pulumi.Input[bool]
    ipv6: pulumi.Input[bool]
    rdns: str | None
    """The reverse DNS name, with {name} for the server's name. None keeps Hetzner's default."""
    is_composed: bool = False
    """
    Whether the servers belong to a `WorkerPool` that was declared with the argument `control_plane`
    instead of `join`. Each server's `Deletion` resource stores this value, and rejects a switch
    between the two arguments.
    """
    _new_types: pulumi.Input[Mapping[str, str] | None] = None
    _replacement_types: pulumi.Input[Mapping[str, str] | None] = None
    _addresses: list[hcloud.PrimaryIp] = field(default_factory=list)
    _groups: dict[int, tuple[hcloud.PlacementGroup, TransformedGroup]] = field(default_factory=dict)
    _custom_labels: dict[int, pulumi.Input[Labels | None]] = field(default_factory=dict)
    _warnings: set[str] = field(default_factory=set)

    @property
    def _prefix(self) -> str:
        return naming.generation_name(self.parent.pulumi_resource_name, self.generation)

    def resource_name(self, node: PlannedNode) -> str:
        return f"{self._prefix}-{node.index}"

    def with_types(self, nodes: Sequence[PlannedNode], opts: pulumi.ResourceOptions) -> Self:
        """
        Return a copy of this pool that orders its servers with types that are in stock.

        If the pool has fallback types, this declares the `ServerTypes` resource that chooses them.
        """
        props = ServerTypesProps(
            cluster_name=cast_input(self.cluster["name"]),
            uid=cast_input(self.cluster.get("uid")),
            pool=nodes[0].pool,
            nodes=nodes,
            server_type=cast_input(self.server_type),
            fallback_types=self.fallback_types,
            ssh_key_id=cast_input(self.cluster.get("ssh_key_id")),
        )
        new_types = None
        if self.fallback_types:
            options = child_options(self.parent, opts, depends_on=[self._image_built()])
            resource = ServerTypes(f"{self.parent.pulumi_resource_name}-types", props, options)
            new_types = without_dependencies(resource.chosen)
        after = [new_types, self._image_built()]
        props = replace(props, image_id=cast_input(self.image))
        replacements = replacement_types(self.parent, self._prefix, props, after)
        return replace(self, _new_types=new_types, _replacement_types=replacements)

    def _image_built(self) -> Any:
        """
        Return a `depends_on` entry that waits for the Talos image. The temporary server that builds
        it counts against the project's limits of servers and primary IPs.
        """
        return without_dependencies(apply_all(lambda _: None, self.image))

    @cached_property
    def _image_after_stock_check(self) -> pulumi.Input[str]:
        """The image ID. Waiting for it keeps `--replace` from deleting a server too early."""
        image = computed(lambda id_, _: id_, self.image, self._replacement_types)
        return without_dependencies(image)

    def primary_ip(self, node: PlannedNode, *, protect: bool, moves: bool) -> hcloud.PrimaryIp:
        """
        Declare a primary IP that outlives its server, so that a replaced control plane keeps its
        public IP address.

        Pass `moves=True` if the existing IP is not assigned to a server and is in a different
        location than the node. Pulumi then replaces it with an IP in the node's location.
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
            opts=self.parent.child_options(
                protect=protect and not moves,
                ignore_changes=ignored,
                # Names are unique, so the old IP must be deleted first.
                delete_before_replace=moves or None,
                # Create the IPs one after another. If the project's limit is reached, the
                # lowest-numbered nodes are then the ones that have an IP.
                depends_on=[self._image_built(), *waits_for(self._addresses[-1:])],
            ),
        )
        refuse_if_moved(self.parent, address, f"{node.name}-ipv4")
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

        If the server is to have a public IP address and `primary_ip` is None, Hetzner assigns one.
        Hetzner also assigns the private IP address if `node` has no static one.
        """
        group, transformed_group = self._group(node)
        own_labels = computed(with_stack_label, self._labels(node))
        transformed = TransformedServer(own_labels, self._warn)
        group_id = apply_all(
            lambda id_, spreads: None if spreads is False else int(id_),
            group.id,
            # The group is declared in any case, because existing servers may be in it.
            without_dependencies(self.cluster.get("placement_groups")),
        )
        deletion = DeletionProps(
            cluster_name=cast_input(self.cluster["name"]),
            name=node.name,
            labels=cast_input(self._all_labels(node)),
            uses_subnet=cast_input(self.subnet_id),
            uses_group=cast_input(apply_all(_id_by_name, self._group_name(node), group.id)),
            uses_others=[self._firewalls(), *([primary_ip.id] if primary_ip else [])],
            is_composed=self.is_composed or None,
        )
        address = node.private_address or None
        ssh_key_id = without_dependencies(self.cluster.get("ssh_key_id"))
        public_net = hcloud.ServerPublicNetArgs(
            ipv4_enabled=self.public,
            ipv4=primary_ip.id.apply(int) if primary_ip else None,
            ipv6_enabled=computed(lambda public, ipv6: public and ipv6, self.public, self.ipv6),
        )
        declare = partial(
            hcloud.Server,
            name=node.name,
            server_type=self._type_to_order(node),
            location=node.location,
            image=self._image_after_stock_check,
            # The secret machine config, with the cluster's CAs. Talos reads it at its first boot.
            user_data=without_dependencies(config.apply(with_run_error(user_data, self.parent))),
            ssh_keys=computed(lambda key: [key] if key else None, ssh_key_id),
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
            labels=self._with_custom(own_labels),
        )
        server: hcloud.Server = self._with_deletion(
            self.resource_name(node),
            declare,
            deletion,
            opts,
            transformed.watch,
            ignore_changes=[*_AT_CREATION_ONLY, *_LEFT_ALONE],
            # Names and static IP addresses are unique, so the old server must be deleted first.
            delete_before_replace=True,
            additional_secret_outputs=["userData"],
        )
        apply_all(_report_group, server, node.name, server.id, server.placement_group_id, group_id)
        transformed.warn_of_ignored(server)
        transformed_group.warn_of_transforms(group.labels, server.labels)
        self._custom_labels[node.index] = transformed.custom_labels
        return server

    def custom_labels(self, node: PlannedNode) -> pulumi.Input[Labels | None]:
        """Return the labels that the settings and transformations give a declared server."""
        return self._custom_labels[node.index]

    def private_address(self, node: PlannedNode, server: hcloud.Server) -> pulumi.Output[str]:
        """Return a server's private IP address from the state or from Hetzner, or "" if unknown."""

        def address(networks: Any, subnet_id: str, id_: str) -> Any:
            if recorded := _address_in(networks or (), subnet_id):
                return recorded
            # Query Hetzner directly. If the server's state has no network, the hcloud provider
            # never adds one to the state, not even in a refresh.
            opts = pulumi.InvokeOptions(parent=self.parent)
            lookup: pulumi.Output[hcloud.GetServerResult | None] = hcloud.get_server_output(
                id=int(id_), opts=opts
            )
            shown = lookup.recover(lambda error: _warn_if_gone(server, node.name, error))
            return shown.apply(
                lambda details: _address_in(details.networks or (), subnet_id) if details else ""
            )

        return apply_all(address, server.networks, self.subnet_id, server.id)

    def drift(
        self, node: PlannedNode, server: hcloud.Server, address: pulumi.Output[str]
    ) -> pulumi.Output[ServerDrift]:
        """
        Compare a server's Pulumi state with the desired values, and return the network attachment,
        firewalls, labels and name that have to be restored.

        `address` is the server's private IP address. An empty string means that the server is not
        attached to the cluster's network.
        """
        wanted = (self.subnet_id, self._firewalls(), self._all_labels(node), node.name)
        return apply_all(
            _drift_of, address, server.firewall_ids, server.labels, server.name, *wanted
        )

    def reverse_dns(
        self,
        node: PlannedNode,
        server: hcloud.Server,
        primary_ip: hcloud.PrimaryIp | None,
        opts: pulumi.ResourceOptions | None,
    ) -> Sequence[pulumi.Resource]:
        """
        Declare the reverse DNS entries of a server's public IP addresses.

        Hetzner assigns each server a whole IPv6 network. The IPv6 entry is for the first address in
        that network, which is the address that Talos uses.
        """
        if not self.rdns:
            return []
        name = f"{self.resource_name(node)}-rdns"
        text = computed(self.rdns.replace, "{name}", node.name)

        def entry(name: str, address: pulumi.Output[str], **owner: Any) -> hcloud.Rdns:
            options = child_options(self.parent, opts)
            return hcloud.Rdns(name, ip_address=address, dns_ptr=text, opts=options, **owner)

        if primary_ip is None:
            entries = [entry(name, server.ipv4_address, server_id=server.id.apply(int))]
        else:
            entries = [entry(name, primary_ip.ip_address, primary_ip_id=primary_ip.id.apply(int))]
        # Skip the IPv6 entry unless `ipv6` is a plain True. It can be an unresolved output of
        # another program.
        if self.ipv6 is True:
            entries.append(
                entry(f"{name}-ipv6", server.ipv6_address, server_id=server.id.apply(int))
            )
        return entries

    def _type_to_order(self, node: PlannedNode) -> pulumi.Input[str]:
        if not self.fallback_types:
            return self.server_type

        def of_node(chosen: Mapping[str, str] | None, otherwise: str) -> str:
            return (chosen or {}).get(str(node.index), otherwise)

        if_new = computed(of_node, self._new_types, self.server_type)
        return computed(of_node, self._replacement_types, if_new)

    def _group(self, node: PlannedNode) -> tuple[hcloud.PlacementGroup, TransformedGroup]:
        """
        Return the spread placement group for a node, and declare the group on first use.

        A group holds at most ten servers, so a larger pool has several groups.
        """
        number = naming.group_index(node.index)
        if number not in self._groups:
            name = f"{self._prefix}-group-{number}"
            labels = computed(
                partial(naming.labels, role=node.role, pool=node.pool), self.cluster["name"]
            )
            props = DeletionProps(
                cluster_name=cast_input(self.cluster["name"]),
                kind="placement group",
                name=cast_input(self._group_name(node)),
                labels=cast_input(computed(with_uid_label, labels, self.cluster.get("uid"))),
            )
            declare = partial(
                hcloud.PlacementGroup,
                name=props.name,
                type="spread",
                labels=self._with_custom(labels),
            )
            transformed = TransformedGroup(self._warn)
            group = self._with_deletion(
                name, declare, props, self.parent.options, transformed.watch
            )
            self._groups[number] = group, transformed
        return self._groups[number]

    def _with_deletion(
        self,
        name: str,
        declare: Callable[..., Any],
        props: DeletionProps,
        opts: pulumi.ResourceOptions | None,
        first: pulumi.ResourceTransformation,
        **options: Any,
    ) -> Any:
        """Declare a `Deletion`, and then the server or placement group that it deletes."""
        with retention() as (is_retained, watch):
            props = replace(props, is_retained=cast_input(is_retained))
            deletion = Deletion(name + SUFFIX, props, child_options(self.parent, opts))
            options |= {"deleted_with": deletion, "transformations": [first, watch]}
            resource = declare(name, opts=child_options(self.parent, opts, **options))
        refuse_if_moved(self.parent, resource, props.name)
        return resource

    def _group_name(self, node: PlannedNode) -> pulumi.Input[str]:
        name = partial(naming.placement_group_name, generation=self.generation)
        return computed(name, self.cluster["name"], node.pool, naming.group_index(node.index))

    def _labels(self, node: PlannedNode) -> pulumi.Input[Mapping[str, str]]:
        labels = partial(naming.labels, role=node.role, pool=node.pool, index=node.index)
        return computed(partial(labels, generation=self.generation), self.cluster["name"])

    def _with_custom(self, labels: pulumi.Input[Labels]) -> pulumi.Input[Labels]:
        # Pass a copy, because a transformation may change the labels in place.
        return with_custom(computed(dict, labels), without_dependencies(self.labels))

    def _warn(self, text: str) -> None:
        """Log a warning once for the whole pool."""
        if text not in self._warnings:
            self._warnings.add(text)
            pulumi.log.warn(f"{self.parent.title}: {worded_for(self.parent, text)}", self.parent)

    def _all_labels(self, node: PlannedNode) -> pulumi.Input[Mapping[str, str]]:
        return computed(
            with_uid_label, computed(with_stack_label, self._labels(node)), self.cluster.get("uid")
        )

    def _firewalls(self) -> pulumi.Input[Sequence[int]]:
        """
        Return the IDs of the firewalls to attach to the servers.

        The list is empty for servers without public IPs, because Hetzner rejects firewalls for
        them.
        """
        return computed(lambda ids, ok: list(ids) if ok else [], self.firewall_ids, self.public)


def _warn_if_gone(server: hcloud.Server, name: pulumi.Input[str], error: Exception) -> None:
    """
    Log a warning if `error`, from looking up a server that is in the Pulumi state, says that the
    server does not exist at Hetzner.

    Pulumi records a server as soon as Hetzner accepts the request to create it, but the creation
    can still fail afterwards.
    """

    def warn(node: str) -> None:
        text = (
            f"{node} is in the state, but does not exist at Hetzner: its creation failed, or it was "
            f"deleted. Run `{recreation_command(node)}`, which creates it again"
        )
        pulumi.log.warn(spelled(text), server)

    if is_missing_server(error):
        computed(warn, name)


def _id_by_name(name: str, id_: str) -> dict[str, str]:
    return {name: id_}


def _report_group(
    server: hcloud.Server, name: str, id_: str, existing: int | None, own: int | None
) -> None:
    """
    If a server is no longer in its placement group, log instructions for adding it again.

    Oxide does not add the server itself: that requires powering it off, and a user may have removed
    it from the group on purpose, so that Hetzner can place it on any host with free capacity.
    """
    if own and existing != own:
        pulumi.log.info(
            f"{name} is no longer in its placement group, so it may share a host with other "
            "nodes. To put it back, drain it, shut it down, run `hcloud server "
            f"add-to-placement-group --placement-group {own} {id_}` and start it",
            server,
        )


def _address_in(networks: Sequence[Any], subnet_id: str) -> str:
    """
    Return a server's IP address in the cluster's subnet, or "" if it is not attached.

    `networks` are the server's network attachments, which may include other networks. An attachment
    matches if it has the subnet's ID or an IP address in the subnet's CIDR. The second test is
    needed because the results of `hcloud.get_server` contain no subnet IDs.
    """
    ip_range = subnet_id.partition("-")[2]
    for network in networks:
        # After a failed creation, the state has the planned attachment, without a MAC address.
        if not network.ip or network.mac_address == "":
            continue
        is_own = getattr(network, "subnet_id", None) == subnet_id
        if is_own or IPv4Address(network.ip) in IPv4Network(ip_range):
            return str(network.ip)
    return ""


def _drift_of(
    address: str,
    firewall_ids: Sequence[int] | None,
    labels: Mapping[str, str] | None,
    name: str,
    subnet_id: str,
    own_firewalls: Sequence[int],
    own_labels: Mapping[str, str],
    own_name: str,
) -> ServerDrift:
    existing = labels or {}
    return ServerDrift(
        subnet_id="" if address else subnet_id,
        firewall_ids=[id_ for id_ in own_firewalls if id_ not in (firewall_ids or ())],
        labels={key: value for key, value in own_labels.items() if existing.get(key) != value},
        name="" if name == own_name else own_name,
    )
