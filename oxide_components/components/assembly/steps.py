"""
The order in which a cluster is declared. Start reading here.

Both a `Cluster` and a cluster that a program composes of components call `declare_cluster`, so they
have the same resources. Pulumi creates those in parallel, as far as their dependencies allow.
"""

from collections.abc import Callable

import pulumi

from oxide_components.components.rolling_update import deferred_configs

from . import foundation, identity, in_cluster, nodes, resource_args
from .access_closing import declare_access_closing
from .context import Assembly
from .destroy_steps import declare_destroy_guard
from .outputs import set_outputs
from .restore_checks import select_snapshot
from .warnings import late_warnings, log_warnings


def declare_cluster(
    cluster: Assembly, install_cilium: Callable[[Assembly], pulumi.Resource]
) -> None:
    # Everything depends on the identity, which rejects changes of immutable settings.
    cluster.identity = identity.declare_identity(cluster)
    cluster.check = identity.declare_settings_check(cluster)
    identity.attach_components(cluster)
    cluster.late_warnings = late_warnings(cluster)

    cluster.network.declare(cluster.config)
    cluster.admin_cidrs = foundation.declare_firewalls(cluster)
    cluster.balancer = foundation.declare_load_balancer(cluster)
    secrets = cluster.secrets.declare(cluster.config, cluster.identity.contract)
    cluster.etcd_snapshot = select_snapshot(cluster, secrets)
    cluster.rotation = foundation.declare_rotation(cluster, secrets)
    cluster.ssh_key = foundation.declare_ssh_key(cluster)
    cluster.snapshots = foundation.declare_talos_snapshots(cluster)
    cluster.images = foundation.select_images(cluster)
    cluster.shared = resource_args.cluster_args(cluster)
    cluster.join = resource_args.join(cluster)

    # The servers boot with their machine configs. `ControlPlane` also bootstraps etcd.
    nodes.preview_config_patches(cluster)
    # The control plane's `Roster` waits for the configs of all nodes, which are declared later.
    with deferred_configs() as configs:
        nodes.declare_control_planes(cluster, configs.output)
        nodes.declare_workers(cluster)
        nodes.declare_node_configs(cluster, configs)

    cluster.in_cluster = in_cluster.declare_provider(cluster)
    cluster.addons = in_cluster.declare_cloud_controller(cluster)
    cilium = install_cilium(cluster)

    # A change of the settings reaches the existing nodes in this step.
    updated = nodes.declare_rolling_update(cluster, after=cilium)
    kubernetes = nodes.kubernetes_after_update(cluster)
    rollout = cluster.control_plane.rollout
    addons = cluster.addons.declare_late(cluster.nodes, rollout, kubernetes, updated)
    versions = in_cluster.declare_running_versions(cluster)

    last = [*updated, *addons, versions, cilium]
    rotation_pass = nodes.declare_rotation_pass(cluster, after=last)
    closing = declare_access_closing(cluster, after=[*last, *rotation_pass])
    guard = declare_destroy_guard(cluster, after=[*last, *rotation_pass, *closing])
    in_cluster.offer_to_applications(cluster, updates=[*updated, *rotation_pass], last=guard)
    log_warnings(cluster, last=guard)
    set_outputs(cluster, versions, after=updated, last=guard)
