"""Declares the two resources that act during `pulumi destroy`."""

from collections.abc import Sequence

import pulumi

from oxide_components.addons.objects import id_text
from oxide_components.addons.wiring import guarded_addons
from oxide_components.engine.properties import as_resolved
from oxide_components.engine.scope import Scope
from oxide_components.facts import naming
from oxide_components.hetzner.ownership import stack_label
from oxide_components.kubernetes.addon_guard import ENCRYPTION
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.teardown.cloud_cleanup import CloudCleanup, CloudCleanupProps, ClusterNetwork
from oxide_components.teardown.destroy_guard import DestroyGuard, DestroyGuardProps


def cloud_cleanup(
    config: ClusterConfig, network_id: pulumi.Input[int], opts: pulumi.ResourceOptions, scope: Scope
) -> pulumi.Resource:
    """
    Declare the `CloudCleanup` resource. During `pulumi destroy`, it deletes the Hetzner resources
    that the cluster's controllers have created, such as load balancers.

    The servers must depend on this resource, and this resource must depend on the subnets, so that
    the cleanup runs after the servers are deleted and before the subnets are. The resource is
    declared even if no add-on is enabled, because a controller may have been enabled earlier, or
    installed by the user.
    """
    has_routes = config.cilium.routing_mode == "native"
    return CloudCleanup(
        scope.name("cloud-cleanup"),
        CloudCleanupProps(
            **vars(_network(config, network_id)),
            pod_cidr=str(config.pod_cidr),
            route_prefix_length=config.network.node_cidr_mask_size if has_routes else 0,
            delete_volumes=config.delete_volumes,
            encrypted_volumes=ENCRYPTION in guarded_addons(config),
            is_protected=config.deletion_protection,
        ),
        opts,
    )


def destroy_guard(
    config: ClusterConfig,
    network_id: pulumi.Input[int],
    last: Sequence[pulumi.Resource],
    beside: pulumi.Output[Sequence[pulumi.Resource]],
    scope: Scope,
) -> None:
    """
    Declare the `DestroyGuard` resource. Pulumi deletes it first in a destroy, and its deletion
    raises an error if the rest of the destroy would fail.

    The guard must depend on all other resources, directly or indirectly. Otherwise Pulumi deletes
    those resources even if the guard raises an error.

    Args:
        last: The cluster's resources that no other resource depends on.
        beside: Like `last`, but for worker pools that are declared outside the cluster component.
    """
    DestroyGuard(
        scope.name("destroy-guard"),
        DestroyGuardProps(
            **vars(_network(config, network_id)),
            pools=[naming.CONTROL_PLANE_POOL, *{pool.name: None for pool in config.pools}],
            stack=stack_label(),
            own_network=config.network.id is None,
            delete_volumes=config.delete_volumes,
        ),
        # Protect the guard too, so that deletion protection also stops a destroy without a preview.
        scope.options(
            depends_on=beside.apply(lambda others: [*last, *others]),
            protect=config.deletion_protection,
        ),
    )


def _network(config: ClusterConfig, network_id: pulumi.Input[int]) -> ClusterNetwork:
    subnets = [str(config.network.control_plane_subnet), str(config.network.worker_subnet)]
    id_ = as_resolved(id_text(network_id))
    return ClusterNetwork(cluster_name=config.cluster_name, network_id=id_, subnets=subnets)
