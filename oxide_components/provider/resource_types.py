"""Lists the resource types that Oxide's provider plugin implements."""

from typing import Any, Final

from oxide_components.engine.history import PREVIOUS_HISTORY, PreviousHistory
from oxide_components.engine.life_cycle import LifeCycles
from oxide_components.engine.resource import Resource

from . import access_closing, autoscaled_pool, config_check
from .addons import (
    cloud_nodes,
    existing_classes,
    gateway_api,
    random_secrets,
    release_drift,
    rollout,
)
from .bootstrap import api_gate, bootstrap
from .hetzner import deletion_resource as deletion
from .hetzner import image_resource as talos_image
from .hetzner import server_types, ssh_key
from .identity import cluster_identity as identity
from .identity import running_versions
from .nodes import (
    kubernetes_version,
    node,
    node_config,
    repairs,
    replaced_workers,
    roster,
    running_kubernetes,
)
from .rotation import authorities, rotation_pass
from .teardown import cloud_cleanup, destroy_guard

RESOURCES: Final[tuple[type[Resource[Any]], ...]] = (
    access_closing.AccessClosing,
    api_gate.ApiGate,
    authorities.Authorities,
    autoscaled_pool.AutoscaledPool,
    bootstrap.Bootstrap,
    cloud_cleanup.CloudCleanup,
    cloud_nodes.CloudNodes,
    config_check.ConfigCheck,
    deletion.Deletion,
    destroy_guard.DestroyGuard,
    existing_classes.ExistingClasses,
    gateway_api.GatewayApi,
    identity.ClusterIdentity,
    kubernetes_version.KubernetesVersion,
    node.Node,
    node_config.NodeConfig,
    repairs.Repairs,
    random_secrets.IpsecKey,
    random_secrets.Passphrase,
    release_drift.ReleaseDrift,
    replaced_workers.ReplacedWorkers,
    rollout.Rollout,
    rollout.RolloutBaseline,
    roster.Roster,
    rotation_pass.RotationPass,
    server_types.ServerTypes,
    running_kubernetes.RunningKubernetes,
    running_versions.RunningVersions,
    ssh_key.SshKey,
    talos_image.TalosImage,
)
"""All resource types that the plugin implements."""

LIFE_CYCLES: Final[LifeCycles] = {
    **{resource.type_token: resource.life_cycle() for resource in RESOURCES},
    PREVIOUS_HISTORY: PreviousHistory(),
}
"""
The handler that implements create, update, delete and the other provider operations of each
resource type, by Pulumi type token.
"""
