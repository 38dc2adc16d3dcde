"""Declares a cluster's servers, and the rolling update of its nodes."""

from collections.abc import Sequence

import pulumi

from oxide_components.components.joined.updates import ends_of_pools
from oxide_components.components.machine_config.patch_preview import preview_patches
from oxide_components.components.rolling_update import DeferredConfigs, declare_node_updates
from oxide_components.components.servers.control_planes import PlannedControlPlanes
from oxide_components.components.servers.join import WorkerArgs
from oxide_components.components.servers.workers import PlannedPool
from oxide_components.engine.dependencies import waits_for
from oxide_components.settings.cluster_config import ClusterConfig

from . import resource_args
from .autoscaling import declare_autoscaled_pools
from .context import Assembly
from .destroy_steps import declare_cloud_cleanup


def preview_config_patches(cluster: Assembly) -> None:
    def preview(validated: ClusterConfig) -> None:
        preview_patches(
            resource_args.patches_to_preview(validated),
            machine_secrets=cluster.secrets.machine_secrets,
            config_contract=cluster.identity.contract,
            kubernetes_version=cluster.identity.kubernetes_version,
            parent=cluster.scope.parent,
        )

    cluster.config.once_validated(preview)


def declare_control_planes(
    cluster: Assembly, configs: pulumi.Output[Sequence[pulumi.Resource]]
) -> None:
    plan = PlannedControlPlanes(
        config=cluster.config,
        shared=cluster.shared,
        images=cluster.images,
        subnet_id=cluster.network.control_subnet_id,
        firewall_ids=[firewall.control_plane_id for firewall in cluster.firewalls],
        client_configuration=cluster.secrets.client_configuration,
        balancer=cluster.balancer,
        etcd_snapshot=cluster.etcd_snapshot,
        guarded_addons=cluster.guarded_addons,
    )
    cluster.control_plane.declare(
        plan,
        resource_args.rollout(cluster),
        configs,
        after=[declare_cloud_cleanup(cluster)],
        upgrade_held=resource_args.pausing_setting(cluster.config),
        empty_pools=cluster.empty_pools,
    )


def declare_workers(cluster: Assembly) -> None:
    """
    Declare the servers of all worker pools.

    The control planes' servers come first, in case Hetzner's capacity or the quota runs out.
    """
    # A pool with fallback types tests which type is available by creating temporary servers. The
    # result is unreliable while another pool creates servers, so pools then go one by one.
    one_by_one = any(settings.size and settings.fallback_types for _, settings in cluster.pools)
    network = cluster.config.network
    earlier_nodes = cluster.control_plane.nodes
    for pool, settings in cluster.pools:
        plan = PlannedPool(
            join=_join_before_upgrade(cluster),
            pool=resource_args.with_all_patches(cluster.config, settings),
            rdns=network.rdns if network.public_workers else None,
            ordered_after=[node["server"] for node in earlier_nodes],
            is_composed=cluster.is_composed,
        )
        pool.declare(plan, cluster.control_plane.roster)
        if one_by_one and pool.nodes:
            earlier_nodes = pool.nodes


def declare_node_configs(cluster: Assembly, configs: DeferredConfigs) -> None:
    system = resource_args.wanted_system(cluster)
    configs.declare(cluster.nodes, cluster.config.cluster_name, system, cluster.scope)


def declare_rolling_update(cluster: Assembly, after: pulumi.Resource) -> list[pulumi.Resource]:
    """Update control planes, workers, Kubernetes and autoscaled pools. Return what ends last."""
    plane = cluster.control_plane
    prerequisites = [
        plane.gate,
        after,
        *cluster.addons.before_configs(after),
        *waits_for(plane.targets),
    ]
    updated = declare_node_updates(
        [component.nodes for component in cluster.with_nodes],
        plane.rollout,
        plane.roster,
        resource_args.wanted_system(cluster),
        after=prerequisites,
        scope=cluster.scope,
    )
    # The autoscaler is updated after the Kubernetes upgrade, so its nodes get the desired version.
    # While the upgrade is paused, they get the running version.
    join = (
        _join_before_upgrade(cluster)
        if resource_args.pausing_setting(cluster.config)
        else cluster.join
    )
    return declare_autoscaled_pools(cluster, join, updated)


def kubernetes_after_update(cluster: Assembly) -> pulumi.Input[str]:
    """Return the desired Kubernetes version, or the running one while the upgrade is paused."""
    if resource_args.pausing_setting(cluster.config):
        return cluster.control_plane.kubernetes_version
    return cluster.identity.kubernetes_version


def declare_rotation_pass(
    cluster: Assembly, after: Sequence[pulumi.Resource]
) -> list[pulumi.Resource]:
    if not cluster.rotation:
        return []
    plane = cluster.control_plane
    names = [node["name"] for node in cluster.nodes]
    other_pools = ends_of_pools(cluster.config.cluster_name)
    return [cluster.rotation.finish(plane.rollout, names, after, other_pools)]


def _join_before_upgrade(cluster: Assembly) -> WorkerArgs:
    """New workers get the Kubernetes version that the API servers run before this update."""
    return {**cluster.join, "kubernetes_version": cluster.control_plane.kubernetes_version}
