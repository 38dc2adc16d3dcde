"""Declares the Kubernetes provider, and the resources that read or prepare the cluster with it."""

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.components.addons.rollouts import Rollouts
from oxide_components.components.addons.wiring import Addons
from oxide_components.engine.dependencies import without_dependencies
from oxide_components.provider.identity.running_versions import RunningVersions

from .context import Assembly


def declare_provider(cluster: Assembly) -> pulumi.ResourceOptions:
    """Return the options for objects in the cluster."""
    plane = cluster.control_plane
    provider = kubernetes.Provider(
        cluster.scope.name("kubernetes"),
        kubeconfig=without_dependencies(plane.provider_kubeconfig),
        # Without a fixed identifier, a renewed kubeconfig would make Pulumi replace all resources
        # of this provider.
        cluster_identifier=cluster.config.cluster_name,
        # If a new stack restores an etcd snapshot, the Kubernetes objects already exist.
        upsert_existing_objects=True,
        enable_patch_force=True,
        # Lets a refresh succeed while the control plane in the provider's kubeconfig is down. See
        # `ApiGateLifeCycle`.
        skip_update_unreachable=without_dependencies(plane.has_checked_address),
        opts=cluster.scope.options(),
    )
    # With `deleted_with`, a destroy does not delete the Kubernetes objects one by one. They
    # disappear with the servers, so the API need not be reachable.
    return cluster.scope.options(provider=provider, deleted_with=cluster.identity)


def declare_cloud_controller(cluster: Assembly) -> Addons:
    """Return the object that declares the other add-ons later."""
    network_id = cluster.network.network_id
    kubeconfig = cluster.control_plane.provider_kubeconfig
    rollouts = Rollouts(cluster.config, cluster.nodes, cluster.control_plane.rollout, cluster.scope)
    addons = Addons(
        cluster.config, network_id, cluster.in_cluster, kubeconfig, rollouts, cluster.scope
    )
    addons.declare_early(cluster.account)
    return addons


def declare_running_versions(cluster: Assembly) -> RunningVersions:
    name = cluster.scope.name("running-versions")
    kubeconfig = cluster.control_plane.provider_kubeconfig
    return RunningVersions(
        name, cluster.identity, cluster.nodes, kubeconfig, cluster.scope.options()
    )
