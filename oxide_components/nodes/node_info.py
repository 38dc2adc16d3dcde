"""The nodes of a cluster, as components hand them to each other and as people see them in the outputs."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, NotRequired, TypedDict

import pulumi

from oxide_components.hetzner.attachment import Lacking

if TYPE_CHECKING:
    # The providers of nodes have this module and not the time to import that one.
    import pulumi_hcloud as hcloud


class NodeInfo(TypedDict):
    """One node. Role and pool are plain, the addresses become known with the server."""

    resource_name: str
    """Name of its resources in the program, such as `cluster-worker-1`."""
    name: pulumi.Input[str]
    """Server name, hostname and Kubernetes node name. Plain, unless the cluster belongs to another program."""
    role: str
    """control-plane or worker."""
    pool: str
    """Name of the pool."""
    private_address: pulumi.Output[str]
    """Address in the cluster's network."""
    public_address: pulumi.Output[str]
    """Public IPv4 address; empty for a node in the private network only."""
    address: pulumi.Output[str]
    """Address at which the operator reaches it: the public one, or the private one of a node without."""
    server: "hcloud.Server"
    """The server itself, for dependencies."""
    names: NotRequired[Sequence[pulumi.Resource]]
    """Reverse DNS entries of its addresses. Default: none."""
    lacks: NotRequired[pulumi.Output[Lacking]]
    """What the server lacks of what it was to be made with, as far as the state knows. Default: nothing."""
    server_type: pulumi.Input[str]
    """Hetzner server type that the node is meant to have; an existing server may still have another."""
    fallback_types: NotRequired[Sequence[str]]
    """Other server types that its server may have. Default: none."""
    image_id: NotRequired[pulumi.Input[str]]
    """Image of a new or rebuilt server."""
    machine_configuration: pulumi.Output[str]
    """Machine config that the node is meant to run with (secret)."""


class RosterNode(TypedDict):
    """One node that a cluster is meant to have, as a program gives it."""

    name: pulumi.Input[str]
    """Server name."""
    role: str
    """control-plane or worker."""
    pool: str
    """Name of the pool."""
    index: int
    """Place in the pool, from 1; the highest leaves first."""
    location: pulumi.Input[str]
    """Hetzner location."""


def node_table(nodes: Sequence[NodeInfo]) -> list[dict[str, pulumi.Input[str]]]:
    """Name, role, pool and addresses of every node, for a stack output."""
    return [
        {
            "name": node["name"],
            "role": node["role"],
            "pool": node["pool"],
            "privateAddress": node["private_address"],
            "publicAddress": node["public_address"],
        }
        for node in nodes
    ]
