"""The IDs, credentials and settings from which a `ControlPlane` declares its resources."""

from collections.abc import Mapping, Sequence
from typing import Any, NotRequired, TypedDict

import pulumi

from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.components.api_load_balancer import LoadBalancerAccess
from oxide_components.components.machine_config.cluster_args import ClusterArgs
from oxide_components.components.machine_config.provider_functions import ClientConfiguration
from oxide_components.provider.nodes.node_info import RosterNode


class ControlPlaneArgs(TypedDict):
    """Use `ControlPlaneSpec` instead. This older, standalone form takes IDs and credentials."""

    cluster: ClusterArgs
    """
    Values that all nodes share. One control plane is created for each entry of its
    `control_plane_addresses`.
    """
    server_type: pulumi.Input[str]
    """Hetzner server type of the control planes."""
    location: pulumi.Input[str]
    """Hetzner location of the control planes."""
    image_id: pulumi.Input[str]
    """ID of the Talos snapshot from which new servers boot."""
    subnet_id: pulumi.Input[str]
    """ID of the subnet that contains the control planes' IP addresses."""
    firewall_ids: Sequence[pulumi.Input[int]]
    """IDs of the firewalls to attach to the servers."""
    client_configuration: pulumi.Input[ClientConfiguration]
    """Talos client credentials, from `TalosSecrets`."""
    locations: NotRequired[Sequence[pulumi.Input[str]] | None]
    """Locations in one network zone, assigned round-robin. Default: `location` for all."""
    fallback_server_types: NotRequired[Sequence[str]]
    """Server types to try, in this order, if `server_type` is sold out. Default: none."""
    public: NotRequired[bool]
    """Whether the servers get public IP addresses. Cannot be changed later. Default: true."""
    ipv6: NotRequired[bool]
    """Whether new servers also get a public IPv6 network. Default: true."""
    rdns: NotRequired[str | None]
    """Reverse DNS name, with `{name}` for the server's name. Default: the name from Hetzner."""
    load_balancer: NotRequired[LoadBalancerAccess | None]
    """Load balancer for the Kubernetes API, from `ApiLoadBalancer.access`. Default: none."""
    config_patches: NotRequired[pulumi.Input[Sequence[str]]]
    """Strategic merge patches for the control planes, as YAML. Default: none."""
    workers: NotRequired[Sequence[RosterNode | PlannedNode]]
    """
    The cluster's workers. If you remove a worker from this list, it is drained. Default: none.
    """
    autoscaled_pools: NotRequired[Sequence[str]]
    """Names of the pools whose nodes the cluster autoscaler creates. Default: none."""
    drain_timeout: NotRequired[int]
    """Timeout for draining one node, in seconds. Default: 600."""
    wait_for: NotRequired[Sequence[Mapping[str, Any]]]
    """
    Conditions that must be met before each node is drained, in the format of `wait_for` in
    `Cluster.join`. Default: none.
    """
    restore_from: NotRequired[str | None]
    """Path of an etcd snapshot. It is restored if no control plane has etcd data. Default: none."""
    moved_from: NotRequired[Sequence[str]]
    """
    IP addresses of the old cluster's control planes, if you migrate a cluster with `restore_from`.
    The etcd snapshot is not restored while one of these control planes is running. Default: none.
    """
    addons: NotRequired[Sequence[str]]
    """
    The enabled add-ons, out of `cloudController`, `csi` and `csi.encryptedStorageClass`. Removing
    an entry is rejected while objects in the cluster depend on that add-on. Default: none.
    """
