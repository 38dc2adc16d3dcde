"""Types that describe a cluster's nodes, for other components and for stack outputs."""

from collections.abc import Mapping, Sequence
from typing import NotRequired, TypedDict

import pulumi
lazy import pulumi_hcloud as hcloud

from oxide_components.cluster.hetzner.attachment import ServerDrift


class NodeInfo(TypedDict):
    """One node of a cluster. Role and pool are plain values, and the addresses are outputs."""

    resource_name: str
    """
    The Pulumi resource name of the node's server, such as `cluster-worker-1`. The names of the
    node's other resources are derived from it.
    """
    name: pulumi.Input[str]
    """
    The server name, which is also the hostname and the Kubernetes node name. It is a plain string,
    unless the cluster is declared in another program.
    """
    role: str
    """Either `control-plane` or `worker`."""
    pool: str
    """Name of the pool."""
    private_address: pulumi.Output[str]
    """IP address in the cluster's private network."""
    public_address: pulumi.Output[str]
    """Public IPv4 address; empty for a node in the private network only."""
    address: pulumi.Output[str]
    """The node's public IP address, or its private one if it has none."""
    # Quoted, because a TypedDict evaluates its annotations, and the plugin must not load this SDK.
    server: "hcloud.Server"  # noqa: UP037
    """The Hetzner server resource, for use in `depends_on`."""
    names: NotRequired[Sequence[pulumi.Resource]]
    """The reverse DNS resources of the node's public IPs. Default: none."""
    lacks: NotRequired[pulumi.Output[ServerDrift]]
    """
    The server's drift according to the Pulumi state: the network attachment, firewalls, labels or
    name that Oxide has to restore. Default: none.
    """
    hetzner_labels: NotRequired[pulumi.Input[Mapping[str, str] | None]]
    """The server's labels from the settings and from transformations. Default: none."""
    server_type: pulumi.Input[str]
    """The desired Hetzner server type. An existing server may still have a different one."""
    fallback_types: NotRequired[Sequence[str]]
    """Other server types that are acceptable for this node. Default: none."""
    image_id: NotRequired[pulumi.Input[str]]
    """ID of the image to use when the server is created or rebuilt."""
    machine_configuration: pulumi.Output[str]
    """The node's desired machine config (secret)."""


def node_table(nodes: Sequence[NodeInfo]) -> list[dict[str, pulumi.Input[str]]]:
    """Return the name, role, pool and IP addresses of every node, for a stack output."""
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
