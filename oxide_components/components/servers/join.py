"""The data that workers need to join a cluster, so that any program can add a pool."""

from collections.abc import Mapping, Sequence
from operator import methodcaller
from typing import Any, Final, NotRequired, cast

import pulumi

from oxide_components.components.machine_config.cluster_args import ClusterArgs
from oxide_components.engine.component import computed, none_if_skipped
from oxide_components.errors import MIGRATION, Problem, listed

from .image_selection import Images

_CREDENTIALS: Final = frozenset({"machine_secrets", "kubeconfig", "talosconfig", "config_patches"})

_UNKNOWN_SETTINGS: Final = "unknown_settings"


class WorkerArgs(ClusterArgs):
    """The values with which a cluster's workers are created."""

    location: pulumi.Input[str]
    """Default Hetzner location for worker pools."""
    subnet_id: pulumi.Input[str]
    """
    ID of the Hetzner subnet for workers. Hetzner assigns each worker a private IP address from it.
    """
    firewall_ids: pulumi.Input[Sequence[pulumi.Input[int]]]
    """IDs of the firewalls to attach to new servers."""
    images: pulumi.Input[Images]
    """IDs of the Talos snapshots that new servers boot from, by architecture (x86, arm)."""
    public: NotRequired[pulumi.Input[bool]]
    """Whether servers get public IPs. Cannot be changed for existing servers. Default: true."""
    ipv6: NotRequired[pulumi.Input[bool]]
    """Whether new servers get a public IPv6 network in addition to IPv4. Default: true."""
    hetzner_labels: NotRequired[pulumi.Input[Mapping[str, str]]]
    """The cluster's custom Hetzner labels, which the pool inherits. Default: none."""


class JoinArgs(WorkerArgs):
    """
    The output `join` of a cluster. A `WorkerPool` that gets it updates and drains its own nodes, so
    it can be in another stack.
    """

    identity: pulumi.Input[str]
    """
    URN of the cluster's `ClusterIdentity` resource, which exists as long as the cluster does. The
    pool uses it to detect that a run deletes the whole cluster, in which case the workers are not
    drained.
    """
    control_planes: pulumi.Input[Sequence[Mapping[str, pulumi.Input[str]]]]
    """The `name`, `private_address` and `public_address` of each control plane."""
    kubeconfig: pulumi.Input[str]
    """Kubeconfig with an entry for each control plane (secret)."""
    talosconfig: pulumi.Input[str]
    """Talos credentials (secret)."""
    drain_timeout: NotRequired[pulumi.Input[int]]
    """Timeout in seconds for draining one node."""
    wait_for: NotRequired[pulumi.Input[Sequence[Mapping[str, Any]]]]
    """
    Conditions that must hold before a node is drained: the entries of the `rollout.waitFor`
    setting, with their keys in snake_case.
    """
    node_timeout: NotRequired[pulumi.Input[int]]
    """Seconds to wait for a node to become healthy after it is created, changed or restarted."""
    pools: NotRequired[pulumi.Input[Sequence[str]]]
    """
    Names of the worker pools that are defined in the cluster's own settings. A pool that joins the
    cluster must have a different name.
    """
    held: NotRequired[pulumi.Input[str]]
    """
    Name of the setting that currently pauses Talos and Kubernetes upgrades, such as
    `rollout.pause`. Empty if upgrades are not paused.
    """


def for_export(join: JoinArgs, unknown_settings: pulumi.Input[Sequence[str]]) -> Any:
    """
    Return `join` as a stack output, which the engine updates even in a run with `--target`.

    The result names the settings whose Outputs that run has left unknown. A pool in another stack
    would otherwise read them as unset, and remove its patches or labels.
    """
    known = none_if_skipped(join)
    if pulumi.runtime.is_dry_run():
        return known
    return computed(
        lambda paths: {**known, _UNKNOWN_SETTINGS: paths} if paths else known, unknown_settings
    )


def join_problem(join: object) -> Problem | None:
    """Return why a value is not the `join` of a cluster."""
    fix = "pass the `join` of a cluster, or a ControlPlane as control_plane"
    if not isinstance(join, Mapping):
        reason = "is missing" if join is None else "is not a mapping or an output"
        return Problem("join", "the argument", reason, fix)
    if missing := sorted(key for key in JoinArgs.__required_keys__ if join.get(key) is None):
        return Problem("join", "the argument", f"lacks {listed(missing)}", f"{fix}. {MIGRATION}")
    return None


def separate_fields(title: str, join: pulumi.Input[JoinArgs]) -> JoinArgs:
    """
    Split a single output into one per field, of which only the credentials stay secret.

    A `join` from another stack is one secret, so previews would hide all details of new servers.
    """
    if isinstance(join, Mapping):
        return join

    def complete(values: Any) -> Any:
        if isinstance(values, Mapping) and (paths := values.get(_UNKNOWN_SETTINGS)):
            raise pulumi.RunError(
                f"{title}:join: the Output lacks the cluster's {listed(paths)}, because the "
                "cluster's last update skipped a resource; run `pulumi up` without --target in "
                "the cluster's stack"
            )
        if problem := join_problem(values):
            raise pulumi.RunError(problem.text(title))
        return values

    given: pulumi.Output[Any] = pulumi.Output.from_input(join)
    whole: pulumi.Output[Any] = given.apply(complete)
    keys = JoinArgs.__required_keys__ | JoinArgs.__optional_keys__
    fields = {key: whole.apply(methodcaller("get", key)) for key in keys}
    shown = {key: pulumi.Output.unsecret(fields[key]) for key in keys - _CREDENTIALS}
    return cast(JoinArgs, fields | shown)
