"""Declares the Kubernetes provider, and the resources that read or prepare the cluster with it."""

import os
from collections.abc import Sequence

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.components.addons.rollouts import Rollouts
from oxide_components.components.addons.wiring import Addons
from oxide_components.components.applications import Applications
from oxide_components.engine.dependencies import without_dependencies
from oxide_components.provider.identity.running_versions import RunningVersions
from oxide_components.settings.cluster_config import ClusterConfig

from .context import Assembly


def declare_provider(cluster: Assembly) -> pulumi.ResourceOptions:
    """Return the options for objects in the cluster."""
    plane = cluster.control_plane
    provider = kubernetes.Provider(
        cluster.scope.name("kubernetes"),
        kubeconfig=without_dependencies(plane.current_kubeconfig),
        # Without a fixed identifier, a renewed kubeconfig would make Pulumi replace all resources
        # of this provider.
        cluster_identifier=cluster.config.cluster_name,
        # If a new stack restores an etcd snapshot, the Kubernetes objects already exist.
        upsert_existing_objects=True,
        enable_patch_force=True,
        # Lets a refresh succeed while the control plane in the provider's kubeconfig is down. See
        # `ApiGateLifeCycle`.
        skip_update_unreachable=without_dependencies(plane.has_checked_address),
        helm_release_settings=_helm_settings(cluster.config),
        opts=cluster.scope.options(),
    )
    # With `deleted_with`, a destroy does not delete the Kubernetes objects one by one. They
    # disappear with the servers, so the API need not be reachable.
    return cluster.scope.options(provider=provider, deleted_with=cluster.identity)


def _helm_settings(config: ClusterConfig) -> dict[str, str] | None:
    """
    Hide the user's `helm repo add` repositories, unless a chart may need their names or logins.

    Before a download, Helm reads the cached index of each of them, and fails if one is missing.
    """
    charts = [config.cilium, *config.addons.enabled]
    downloads = [chart for chart in charts if not chart.chart.startswith((".", "/", "oci://"))]
    if downloads and all(chart.address for chart in downloads):
        return {"repositoryConfigPath": os.devnull}
    return None


def offer_to_applications(
    cluster: Assembly, updates: Sequence[pulumi.Resource], last: pulumi.Resource
) -> None:
    plane = cluster.control_plane
    applications = Applications(
        cluster_name=cluster.config.cluster_name,
        scope=cluster.scope,
        kubeconfig=plane.applications_kubeconfig,
        has_checked_address=plane.has_checked_address,
        gate=plane.gate,
        account=cluster.account,
        identity=cluster.identity,
        updates=updates,
        last=last,
    )
    plane.offer(applications)


def declare_cloud_controller(cluster: Assembly) -> Addons:
    """Return the object that declares the other add-ons later."""
    network_id = cluster.network.network_id
    kubeconfig = cluster.control_plane.current_kubeconfig
    rollouts = Rollouts(cluster.config, cluster.nodes, cluster.control_plane.rollout, cluster.scope)
    addons = Addons(
        cluster.config,
        network_id,
        cluster.in_cluster,
        kubeconfig,
        rollouts,
        cluster.scope,
        cluster.safe_defaults,
    )
    addons.declare_early(cluster.account)
    return addons


def declare_running_versions(cluster: Assembly) -> RunningVersions:
    name = cluster.scope.name("running-versions")
    kubeconfig = cluster.control_plane.current_kubeconfig
    return RunningVersions(
        name, cluster.identity, cluster.nodes, kubeconfig, cluster.scope.options()
    )
