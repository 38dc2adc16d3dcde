"""Translates a cluster's settings into the arguments of the resources that make up the cluster."""

from collections.abc import Collection
from dataclasses import replace
from typing import Any, cast

import pulumi

from oxide_components.cluster.addons.gateway_source import crd_source
from oxide_components.cluster.identity.props import IdentityProps
from oxide_components.cluster.machine_config.config_validation import (
    packed_profiles,
    remaining_problems,
)
from oxide_components.cluster.nodes.inputs import ChangeInputs, WantedSystem
from oxide_components.common.facts import naming
from oxide_components.common.facts.firewall_rules import CURRENT
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from oxide_components.components.machine_config.cluster_args import ClusterArgs
from oxide_components.components.machine_config.documents import (
    NodeFacts,
    facts_of,
    with_own_patch,
)
from oxide_components.components.servers.control_planes import backup_patches
from oxide_components.components.servers.join import JoinArgs, WorkerArgs
from oxide_components.components.servers.workers import worker_facts
from oxide_components.engine.component import computed
from oxide_components.engine.properties import cast_input, dump
from oxide_components.errors import Problem
from oxide_components.settings.checks.exposure import NO_LOAD_BALANCER
from oxide_components.settings.checks.node_profiles import NodeProfile, node_profiles
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.etcd_snapshots import bucket_of
from oxide_components.settings.outputs import hetzner_labels, input_of
from oxide_components.settings.patches.combined_patches import Patch
from oxide_components.settings.patches.translation import translated_patches
from oxide_components.settings.safe_defaults import (
    ENCRYPTED_DISKS,
    ISOLATED_WORKLOADS,
    TRIMMED_FILESYSTEMS,
)
from oxide_components.settings.schema.invalid_values import Pending, known
from oxide_components.settings.schema.settings import Settings, WorkerPoolConfig

from .context import Assembly


def identity(config: ClusterConfig, profiles: pulumi.Input[str]) -> IdentityProps:
    """Return the arguments of `ClusterIdentity`: the immutable settings and the versions."""
    crds = crd_source(config.cilium.gateway_api_manifest)
    return IdentityProps(
        **config.address_plan.texts,
        cluster_name=config.cluster_name,
        network_cidr=str(config.network.cidr),
        network_zone=config.network_zone,
        routing_mode=config.cilium.routing_mode,
        access="public" if config.network.public_control_planes else "private",
        worker_access="public" if config.network.public_workers else "private",
        network_id=cast_input(input_of(config.network, lambda network: network.id)) or 0,
        talos_version=config.talos_version,
        kubernetes_version=config.kubernetes_version,
        cilium_version=config.cilium.version,
        untested_versions=config.rollout.untested_versions,
        has_private_access=config.has_private_access,
        detect_admin_cidrs=detects_admin_cidrs(config),
        allows_current=_allows_current(config) and not config.has_private_access,
        generation=generation if (generation := config.credentials.generation) > 1 else None,
        secrets_file=config.backup.secrets_file,
        fixed_addresses=_fixed_addresses(config),
        gateway_api=cast_input(config.stored("cilium", crds)) if config.cilium.gateway_api else "",
        node_profiles=cast_input(profiles),
    )


def detects_admin_cidrs(config: ClusterConfig) -> bool:
    return config.given("admin_cidrs") is None and not config.has_private_access


def _allows_current(config: ClusterConfig) -> bool:
    """
    Return whether `adminCidrs` has the entry `current`.

    The identity cannot wait for `admin_cidrs`, so only a plain entry `current` counts.
    """
    if isinstance(cidrs := config.given("admin_cidrs"), Pending):
        return isinstance(cidrs.given, list) and CURRENT in cidrs.given
    return config.allows_current


def user_image(config: ClusterConfig) -> pulumi.Input[Any]:
    """Return the setting `talos.image`. None if Oxide builds the snapshots."""
    return input_of(config.talos, lambda talos: talos.image)


def profiles(config: ClusterConfig) -> pulumi.Input[str]:
    """Return the packed profiles with which the machine configs are validated."""
    return config.once_validated(lambda late: packed_profiles(_profiles(late)))


def talos_problems(settings: Settings, rejected: Collection[str]) -> list[Problem]:
    """Return talosctl's errors for settings that are invalid only because of `rejected` patches."""
    version = settings.talos_version or DEFAULT_TALOS_VERSION
    return remaining_problems(_profiles(settings), version, rejected)


def empty_profiles(config: ClusterConfig) -> str:
    """Return packed profiles that have nothing to validate, and only record the pools."""
    pools = [naming.CONTROL_PLANE_POOL, *(pool.name for pool in config.pools if pool.most)]
    control = str(config.network.control_plane_subnet)
    worker = str(config.network.worker_subnet)
    return packed_profiles(
        [NodeProfile(pool=pool, control_subnet=control, worker_subnet=worker) for pool in pools]
    )


def _profiles(config: Settings) -> list[NodeProfile]:
    """
    Return the config patches and firewall rules of the control planes and of each worker pool, for
    validation.

    Each profile also contains the patches that Oxide generates, with the pool's first node as the
    example.
    """
    facts = facts_of(config, "")
    network = config.network
    control_planes, *workers = node_profiles(config)
    for_backups = [Patch(text=text) for text in backup_patches(config)]
    control_planes = replace(control_planes, patches=[*for_backups, *control_planes.patches])
    name = naming.server_name(config.cluster_name, control_planes.pool, 1)
    node = NodeFacts(name=name, pool=control_planes.pool, public=network.public_control_planes)
    profiles = [with_own_patch(control_planes, facts, node)]
    pools = {pool.name: pool for pool in config.pools}
    for profile in workers:
        name = naming.server_name(config.cluster_name, profile.pool, 1)
        node = worker_facts(
            pools[profile.pool], name if profile.has_servers else "", network.public_workers
        )
        profiles.append(with_own_patch(profile, facts, node))
    return profiles


def _fixed_addresses(config: ClusterConfig) -> dict[str, str]:
    """Return the private IP address of each control plane and the API load balancer, by name."""
    cluster = config.cluster_name
    plan = config.address_plan
    numbered = enumerate(plan.control_plane_addresses(config.control_planes), start=1)
    addresses = {
        naming.server_name(cluster, naming.CONTROL_PLANE_POOL, index): str(address)
        for index, address in numbered
    }
    if config.api.load_balancer != NO_LOAD_BALANCER:
        addresses[naming.api_load_balancer_name(cluster)] = str(plan.load_balancer_address)
    return addresses


def cluster_args(cluster: Assembly) -> ClusterArgs:
    """Return the values that the machine configs of all nodes share."""
    config = cluster.config
    identity = cluster.identity
    hostname = input_of(config, lambda resolved: resolved.api_hostname)
    facts = facts_of(config.with_values(api_hostname=hostname), identity.talos_version)
    if config.schematic_source:
        facts["schematic_source"] = list(config.schematic_source)
        facts["pins_schematic"] = not config.talos.given("image")
    if config.talos.disk_encryption is None:
        facts["disk_encryption"] = facts["encrypts_by_default"] = _default(cluster, ENCRYPTED_DISKS)
    if config.talos.workload_isolation is None:
        facts["workload_isolation"] = _default(cluster, ISOLATED_WORKLOADS)
    if config.talos.filesystem_trim is None:
        facts["filesystem_trim"] = _default(cluster, TRIMMED_FILESYSTEMS)
    return ClusterArgs(
        **facts,
        kubernetes_version=identity.kubernetes_version,
        config_contract=identity.contract,
        machine_secrets=cluster.secrets.machine_secrets,
        uid=identity.uid,
        ssh_key_id=cluster.ssh_key.key_id,
        placement_groups=config.placement_groups,
        # Only the patches for all nodes. Those of a role or a pool are applied after them; see
        # `patches_of`.
        config_patches=input_of(config.talos.patches, lambda patches: patches.all),
    )


def _default(cluster: Assembly, setting: str) -> bool:
    # None instead of False, so that the stack output `join` of an older cluster stays the same.
    return cast(bool, cluster.safe_defaults.apply(lambda recorded: setting in recorded or None))


def patches_to_preview(config: ClusterConfig) -> set[tuple[str, tuple[str, ...]]]:
    """
    Return the config patches that a preview validates, as pairs of a Talos machine type
    (`controlplane` or `worker`) and its patches.

    Oxide's own patches come first, because a patch may delete one of their values. Nodes without
    patches of the user have no pair.
    """
    generated = {
        profile.pool: [patch.text for patch in profile.patches if not patch.setting]
        for profile in known(lambda: _profiles(config), list[NodeProfile]())
    }
    groups = [("controlplane", naming.CONTROL_PLANE_POOL, config.patches_of())]
    groups += [("worker", pool.name, config.patches_of(pool)) for pool in config.pools]
    pairs = set()
    for machine_type, pool, of_pool in groups:
        if patches := (*config.talos.patches.all, *of_pool):
            pairs.add((machine_type, (*generated.get(pool, ()), *patches)))
    return pairs


def join(cluster: Assembly) -> WorkerArgs:
    """
    Return the values that the cluster's own worker pools need to create servers that join the
    cluster.
    """
    return WorkerArgs(
        # mypy assumes that `shared` can have more keys than it declares.
        **cluster.shared,  # type: ignore[typeddict-item]
        location=cluster.config.location,
        subnet_id=cluster.network.worker_subnet_id,
        firewall_ids=[firewall.worker_id for firewall in cluster.firewalls],
        images=cluster.images,
        public=cluster.config.network.public_workers,
        ipv6=cluster.config.network.ipv6,
    )


def join_of_others(cluster: Assembly) -> JoinArgs:
    """
    Return the cluster's `join` output, which users pass to a `WorkerPool` that is declared
    separately, for example in another stack.

    Such a pool runs its own rolling update, so the result adds credentials and rollout settings to
    the values of the cluster's own pools.
    """
    config = cluster.config
    join = cluster.join
    rollout = cluster.control_plane.rollout
    # The joining stack may run a release that translates no patches.
    patches = input_of(
        config.talos.patches,
        lambda patches: translated_patches([*patches.all, *patches.workers], is_worker=True),
    )
    if labels := hetzner_labels(config):
        join = {**join, "hetzner_labels": labels}
    return {
        **join,
        "config_patches": pulumi.Output.secret(patches),
        "identity": cluster.identity.urn,
        "control_planes": dump(rollout.control_planes),
        "kubeconfig": rollout.kubeconfig,
        "talosconfig": rollout.talosconfig,
        "pools": [*{pool.name: None for pool in config.pools}],
        "drain_timeout": config.rollout.drain_timeout,
        "wait_for": dump(config.rollout.wait_for),
        "node_timeout": config.rollout.node_timeout,
        "held": pausing_setting(config),
    }


def with_all_patches(config: ClusterConfig, pool: WorkerPoolConfig) -> WorkerPoolConfig:
    """Return a copy of a pool whose patches begin with those for all workers."""
    shared = input_of(config.talos.patches, lambda patches: patches.workers)
    of_pool = input_of(pool, lambda resolved: resolved.config_patches)
    return pool.with_values(
        config_patches=computed(lambda first, last: (*first, *last), shared, of_pool)
    )


def pausing_setting(config: ClusterConfig, *names: pulumi.Input[str]) -> str:
    """
    Return the name of the setting that currently pauses an upgrade (`rollout.pause` or
    `rollout.canary`), or "" if the upgrade can proceed.

    `names` are the names of the node or pool to upgrade. `rollout.canary` pauses the upgrade unless
    it lists one of them. Omit `names` to ask about the Kubernetes upgrade of the whole cluster.
    """
    if config.rollout.pause:
        return "rollout.pause"
    waits = config.rollout.canary and set(names).isdisjoint(config.rollout.canary)
    return "rollout.canary" if waits else ""


def rollout(cluster: Assembly) -> ChangeInputs:
    """Return the settings that all resources of the rolling update share, without credentials."""
    config = cluster.config
    return ChangeInputs(
        cluster_name=config.cluster_name,
        drain_timeout=config.rollout.drain_timeout,
        wait_for=config.rollout.wait_for,
        max_unavailable=config.rollout.max_unavailable,
        node_timeout=config.rollout.node_timeout,
        skip_nodes=config.rollout.skip_nodes,
        load_balancer=cluster.balancer.load_balancer_name if cluster.balancer else "",
        etcd_snapshot_directory=config.backup.directory,
        etcd_snapshot_bucket=cast_input(
            input_of(
                config, lambda resolved: bucket_of(resolved.backup.bucket, resolved.cluster_name)
            )
        ),
    )


def wanted_system(cluster: Assembly) -> WantedSystem:
    """
    Return the desired Talos, Kubernetes and Cilium versions, and the desired Image Factory
    schematic. They apply to all nodes.
    """
    config = cluster.config
    identity = cluster.identity
    return WantedSystem(
        talos_version=cast_input(identity.talos_version),
        schematic_id=config.talos.schematic_id,
        pins_schematic=not config.talos.given("image"),
        schematic_source=config.schematic_source,
        kubernetes_version=cast_input(identity.kubernetes_version),
        cilium_version=cast_input(identity.cilium_version),
        talos_is_chosen=bool(config.talos_version),
        kubernetes_is_chosen=bool(config.kubernetes_version),
        held=lambda node: pausing_setting(config, *((node["name"], node["pool"]) if node else ())),
    )
