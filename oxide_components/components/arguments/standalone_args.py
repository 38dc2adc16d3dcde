"""The values from which `Network`, `TalosSecrets` and `CiliumRelease` declare their resources."""

from collections.abc import Mapping, Sequence
from typing import Any, NotRequired, TypedDict

import pulumi


class NetworkArgs(TypedDict):
    """Use `NetworkSpec` instead. This is the standalone form, whose CIDRs are permanent too."""

    cluster_name: str
    """Name of the cluster, and of the network."""
    cidr: str
    """CIDR of the whole network."""
    control_subnet_cidr: str
    """Subnet with the fixed IP addresses of the control planes and the API load balancer."""
    worker_subnet_cidr: str
    """Subnet in which Hetzner assigns the IP addresses of the workers."""
    network_zone: str
    """Hetzner network zone, such as `eu-central`."""
    network_id: NotRequired[int | None]
    """
    ID of an existing network to use. Its CIDR must equal `cidr`. A destroy does not delete it.
    Default: a new network.
    """
    nat_gateway: NotRequired[str | None]
    """Private IP address of a NAT gateway, for the network's default route. Default: no route."""


class TalosSecretsArgs(TypedDict):
    """Use `TalosSecretsSpec` instead. This is the older, standalone form."""

    config_contract: pulumi.Input[str]
    """
    The Talos version whose machine config format the cluster uses, such as `v1.13`. Changes after
    creation are ignored.
    """
    secrets_file: NotRequired[str | None]
    """
    Path of a Talos `secrets.yaml` to import. If the component already has secrets, the file's
    secrets replace them. Default: none.
    """


class CiliumReleaseArgs(TypedDict):
    """
    Use `CiliumReleaseSpec` instead. This older, standalone form only installs Cilium, and needs a
    Kubernetes provider in the resource options.
    """

    version: pulumi.Input[str]
    """Chart version, such as `1.19.6`."""
    values: pulumi.Input[Mapping[str, Any]]
    """The complete Helm values. Call `cilium_values` to get the values that Oxide would use."""
    chart: NotRequired[pulumi.Input[str]]
    """Chart name, path or `oci://` reference. Default: `cilium`."""
    repository: NotRequired[pulumi.Input[str] | None]
    """Helm repository, needed if `chart` is a name. Default: none."""
    timeout: NotRequired[int]
    """How long Helm waits for Cilium's pods, in seconds. Default: 900."""
    kubeconfig: NotRequired[pulumi.Input[str] | None]
    """
    Kubeconfig with which Oxide repairs the Helm release history if an earlier Helm operation was
    killed. Default: no repair.
    """
    take_ownership: NotRequired[bool]
    """
    Whether Helm adopts Cilium objects that already exist, as they do after an etcd restore.
    Default: false.
    """
    metadata_access: NotRequired[Sequence[Mapping[str, Any]]]
    """
    Pods that are allowed to reach Hetzner's metadata service. Each entry has a `namespace` and
    optional pod `labels`. Default: none.
    """
