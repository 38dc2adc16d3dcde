"""The data that workers need to join a cluster, so that any program can add a pool."""

from collections.abc import Mapping, Sequence
from operator import methodcaller
from typing import Any, Final, NotRequired, cast

import pulumi

from oxide_components.hetzner.images import Images

from .cluster_args import ClusterArgs

_CREDENTIALS: Final = frozenset({"machine_secrets", "kubeconfig", "talosconfig", "config_patches"})


class JoinArgs(ClusterArgs):
    """
    The data that `WorkerPool` needs to join a cluster, as returned by `Cluster.join`.

    A stack can export this data for other programs. If `control_planes`, `kubeconfig` and
    `talosconfig` are missing, a pool only creates servers, and does not update or drain its nodes.
    For the pools in its own settings, `Cluster` does the updates and drains itself.
    """

    location: pulumi.Input[str]
    """Default Hetzner location for worker pools."""
    subnet_id: pulumi.Input[str]
    """ID of the worker subnet. Hetzner assigns the IP addresses in it."""
    firewall_ids: pulumi.Input[Sequence[pulumi.Input[int]]]
    """IDs of the firewalls to attach to new servers."""
    images: pulumi.Input[Images]
    """IDs of the Talos snapshots that new servers boot from, by architecture (x86, arm)."""
    public: NotRequired[pulumi.Input[bool]]
    """Whether servers get public IPs. Cannot be changed for existing servers. Default: true."""
    ipv6: NotRequired[pulumi.Input[bool]]
    """Whether new servers get a public IPv6 network in addition to IPv4. Default: true."""
    identity: NotRequired[pulumi.Input[str]]
    """
    URN of the cluster's `ClusterIdentity` resource. If a run deletes that resource along with the
    pool, the whole cluster is being deleted, so the workers are not drained.
    """
    control_planes: NotRequired[pulumi.Input[Sequence[Mapping[str, pulumi.Input[str]]]]]
    """The `name`, `private_address` and `public_address` of each control plane."""
    kubeconfig: NotRequired[pulumi.Input[str]]
    """Kubeconfig with an entry for each control plane (secret)."""
    talosconfig: NotRequired[pulumi.Input[str]]
    """Talos credentials (secret)."""
    drain_timeout: NotRequired[pulumi.Input[int]]
    """Timeout in seconds for draining one node."""
    wait_for: NotRequired[pulumi.Input[Sequence[Mapping[str, Any]]]]
    """The entries of `rollout.waitFor`, with names in snake_case."""
    node_timeout: NotRequired[pulumi.Input[int]]
    """Seconds to wait for a node to become healthy after it is created, changed or restarted."""
    pools: NotRequired[pulumi.Input[Sequence[str]]]
    """Names of the pools that the stack manages."""
    held: NotRequired[pulumi.Input[str]]
    """Name of the setting that pauses Talos upgrades. Empty if they are not paused."""


def separate_fields(join: pulumi.Input[JoinArgs]) -> JoinArgs:
    """
    Split `join` into one output per field. Only the fields that hold credentials stay secret.

    A `join` from another stack is a single secret output. Without the split, previews would hide
    all details of the new servers.
    """
    if isinstance(join, Mapping):
        return join
    whole: pulumi.Output[Any] = pulumi.Output.from_input(join)
    keys = JoinArgs.__required_keys__ | JoinArgs.__optional_keys__
    fields = {key: whole.apply(methodcaller("get", key)) for key in keys}
    shown = {key: pulumi.Output.unsecret(fields[key]) for key in keys - _CREDENTIALS}
    return cast(JoinArgs, fields | shown)
