"""Declares the two resources that act during `pulumi destroy`."""

from collections.abc import Sequence

import pulumi

from oxide_components.cluster.addons.addon_guard import ENCRYPTION
from oxide_components.cluster.hetzner.cluster_network import ClusterNetwork
from oxide_components.cluster.hetzner.ownership import stack_label
from oxide_components.cluster.teardown.leftovers import CloudCleanupProps
from oxide_components.cluster.teardown.obstacles import DestroyGuardProps
from oxide_components.common.facts import naming
from oxide_components.components.addons.objects import id_text
from oxide_components.components.joined.updates import ends_of_pools
from oxide_components.engine.properties import cast_input
from oxide_components.provider.teardown.cloud_cleanup import CloudCleanup
from oxide_components.provider.teardown.destroy_guard import DestroyGuard

from .context import Assembly
from .warnings import last_history


def declare_cloud_cleanup(cluster: Assembly) -> pulumi.Resource:
    """
    Declare `CloudCleanup`, which deletes the Hetzner resources of the cluster's controllers.

    It must run after the servers are deleted and before the subnets are, so the servers depend on
    it, and it depends on the subnets. It exists even without add-ons, because a controller may have
    been enabled earlier, or installed by the user.
    """
    config = cluster.config
    has_routes = config.cilium.routing_mode == "native"
    has_encryption = cluster.guarded_addons.apply(lambda addons: ENCRYPTION in addons)
    return CloudCleanup(
        cluster.scope.name("cloud-cleanup"),
        CloudCleanupProps(
            **vars(_network(cluster)),
            pod_cidr=str(config.pod_cidr),
            route_prefix_length=config.network.node_cidr_mask_size if has_routes else 0,
            delete_volumes=config.delete_volumes,
            encrypted_volumes=cast_input(has_encryption),
            is_protected=config.deletion_protection,
        ),
        # Everything that connects to the cluster waits for this resource, and so for the firewalls.
        # If the operator's IP address has changed, the firewalls allow it by then.
        cluster.scope.options(depends_on=[cluster.network.last, *cluster.firewalls]),
    )


def declare_destroy_guard(cluster: Assembly, after: Sequence[pulumi.Resource]) -> DestroyGuard:
    """
    Declare `DestroyGuard`, which is deleted first and fails if the rest of a destroy would.

    It must depend on all other resources, or Pulumi deletes them even if the guard fails.
    """
    config = cluster.config
    dns_names = [*node.get("names", ()) for node in cluster.nodes]
    # The state does not list these as dependencies of the servers, which need them only once.
    for_new_servers = [*cluster.snapshots.values(), cluster.ssh_key]
    last = [*after, *cluster.control_plane.targets, *for_new_servers, *dns_names]
    other_pools = ends_of_pools(config.cluster_name)
    return DestroyGuard(
        cluster.scope.name("destroy-guard"),
        DestroyGuardProps(
            **vars(_network(cluster)),
            pools=[naming.CONTROL_PLANE_POOL, *{pool.name: None for pool in config.pools}],
            stack=stack_label(),
            history=cast_input(last_history(cluster)),
            own_network=config.network.given("id") is None,
            delete_volumes=config.delete_volumes,
        ),
        # Protect the guard too, so that deletion protection also stops a destroy without a preview.
        cluster.scope.options(
            depends_on=other_pools.apply(lambda pools: [*last, *pools]),
            protect=config.deletion_protection,
        ),
    )


def _network(cluster: Assembly) -> ClusterNetwork:
    network = cluster.config.network
    return ClusterNetwork(
        cluster_name=cluster.config.cluster_name,
        network_id=cast_input(id_text(cluster.network.network_id)),
        subnets=[str(network.control_plane_subnet), str(network.worker_subnet)],
    )
