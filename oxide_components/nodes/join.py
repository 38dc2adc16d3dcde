"""All that workers need to join a cluster, so that pools can be added in any program."""

from collections.abc import Mapping, Sequence
from operator import methodcaller
from typing import Any, Final, NotRequired, cast

import pulumi

from oxide_components.hetzner.images import Images

from .cluster_args import ClusterArgs

_CREDENTIALS: Final = frozenset({"machine_secrets", "kubeconfig", "talosconfig", "config_patches"})


class JoinArgs(ClusterArgs):
    """
    What `Cluster.join` gives and `WorkerPool` takes. A stack may export it for other programs.

    Without the credentials at its end a pool only makes servers: `Cluster` looks after the nodes of its own pools.
    """

    location: pulumi.Input[str]
    """Hetzner location of pools that name no other."""
    subnet_id: pulumi.Input[str]
    """Id of the workers' subnet; Hetzner assigns the addresses."""
    firewall_ids: pulumi.Input[Sequence[pulumi.Input[int]]]
    """Firewalls that servers get when they are created."""
    images: pulumi.Input[Images]
    """Ids of the Talos snapshots that new servers boot from, by architecture: x86, arm."""
    public: NotRequired[pulumi.Input[bool]]
    """Whether servers get public addresses. Cannot change for servers that exist. Default: true."""
    ipv6: NotRequired[pulumi.Input[bool]]
    """Whether new servers get a public IPv6 network beside the IPv4 address. Default: true."""
    identity: NotRequired[pulumi.Input[str]]
    """URN of the cluster's identity. Without that resource there is no cluster to leave."""
    control_planes: NotRequired[pulumi.Input[Sequence[Mapping[str, pulumi.Input[str]]]]]
    """The ways into the cluster: name, private_address and public_address of each control plane."""
    kubeconfig: NotRequired[pulumi.Input[str]]
    """Kubeconfig with an entry for each control plane (secret)."""
    talosconfig: NotRequired[pulumi.Input[str]]
    """Talos credentials (secret)."""
    drain_timeout: NotRequired[pulumi.Input[int]]
    """Seconds that the drain of one node may take."""
    wait_for: NotRequired[pulumi.Input[Sequence[Mapping[str, Any]]]]
    """The entries of `rollout.waitFor`, with names in snake_case."""
    node_timeout: NotRequired[pulumi.Input[int]]
    """Seconds that a node may take to be healthy after it was made, changed or restarted."""
    pools: NotRequired[pulumi.Input[Sequence[str]]]
    """Names of the cluster's own pools, which no other pool may have."""
    held: NotRequired[pulumi.Input[str]]
    """Setting for which nodes wait with another Talos version. Empty for none."""


def separate_fields(join: pulumi.Input[JoinArgs]) -> JoinArgs:
    """
    The same with an output for each field, of which only credentials are secret.

    What another stack exports is one output, and a secret as a whole: previews would show nothing of the new servers.
    """
    if isinstance(join, Mapping):
        return join
    whole: pulumi.Output[Any] = pulumi.Output.from_input(join)
    keys = JoinArgs.__required_keys__ | JoinArgs.__optional_keys__
    fields = {key: whole.apply(methodcaller("get", key)) for key in keys}
    shown = {key: pulumi.Output.unsecret(fields[key]) for key in keys - _CREDENTIALS}
    return cast(JoinArgs, fields | shown)
