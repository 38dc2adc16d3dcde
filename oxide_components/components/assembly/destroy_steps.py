"""Declares the two resources that act during `pulumi destroy`."""

from collections.abc import Sequence

import pulumi

from oxide_components.common.facts import naming
from oxide_components.components.addons.objects import id_text
from oxide_components.components.addons.wiring import guarded_addons
from oxide_components.engine.properties import cast_input
from oxide_components.engine.scope import Scope
from oxide_components.provider.addons.addon_guard import ENCRYPTION
from oxide_components.provider.hetzner.ownership import stack_label
from oxide_components.provider.teardown.cloud_cleanup import (
    CloudCleanup,
    CloudCleanupProps,
    ClusterNetwork,
)
from oxide_components.provider.teardown.destroy_guard import DestroyGuard, DestroyGuardProps
from oxide_components.settings.cluster_config import ClusterConfig


def cloud_cleanup(
    config: ClusterConfig, network_id: pulumi.Input[int], opts: pulumi.ResourceOptions, scope: Scope
) -> pulumi.Resource:
    """
    Declare `CloudCleanup`, which deletes the Hetzner resources of the cluster's controllers.

    It must run after the servers are deleted and before the subnets are, so the servers depend on
    it, and it depends on the subnets. It exists even without add-ons, because a controller may have
    been enabled earlier, or installed by the user.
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
    Declare `DestroyGuard`, which is deleted first and fails if the rest of a destroy would.

    It must depend on all other resources, or Pulumi deletes them even if the guard fails. `last`
    are the resources that nothing depends on, and `beside` the same for pools outside the
    component.
    """
    DestroyGuard(
        scope.name("destroy-guard"),
        DestroyGuardProps(
            **vars(_network(config, network_id)),
            pools=[naming.CONTROL_PLANE_POOL, *{pool.name: None for pool in config.pools}],
            stack=stack_label(),
            own_network=config.network.given("id") is None,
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
    id_ = cast_input(id_text(network_id))
    return ClusterNetwork(cluster_name=config.cluster_name, network_id=id_, subnets=subnets)
