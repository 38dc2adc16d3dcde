"""The cluster autoscaler, and the resources that replace outdated nodes of its pools."""

from collections.abc import Sequence
from math import inf
from typing import Any, cast

import pulumi

from oxide_components.cluster.hetzner.custom_labels import with_custom
from oxide_components.cluster.hetzner.image_builder import owned_by
from oxide_components.cluster.hetzner.user_data import user_data
from oxide_components.common.facts import naming
from oxide_components.components.addons.objects import options_after
from oxide_components.components.servers.image_selection import NO_IMAGE, image_for
from oxide_components.components.servers.join import WorkerArgs
from oxide_components.components.servers.nodes import machine_configuration
from oxide_components.components.servers.workers import worker_facts, worker_patches
from oxide_components.engine.component import apply_all, none_if_unknown, with_run_error
from oxide_components.engine.dependencies import waits_for, without_dependencies
from oxide_components.engine.properties import cast_input
from oxide_components.errors import listed
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.outputs import hetzner_labels, input_of
from oxide_components.settings.schema.settings import WorkerPoolConfig
lazy from oxide_components.cluster.autoscaling.expected_node import ExpectedNode, expected_node
lazy from oxide_components.cluster.autoscaling.pool_props import AutoscaledPoolProps
lazy from oxide_components.components.addons.autoscaler import NodeGroup, autoscaler
lazy from oxide_components.components.addons.credentials import fingerprint
lazy from oxide_components.provider.autoscaled_pool import AutoscaledPool

from .context import Assembly
from .resource_args import pausing_setting, with_all_patches


def declare_autoscaled_pools(
    cluster: Assembly, join: WorkerArgs, after: Sequence[pulumi.Resource]
) -> list[pulumi.Resource]:
    """
    Declare the cluster autoscaler and its pools, if the cluster has autoscaled pools. Return the
    resources that finish last, including those in `after`.

    `after` lists the resources that complete the update of the nodes that are not autoscaled. The
    autoscaler waits for these resources, because the kubelets of its nodes must not be newer than
    the API servers.
    """
    config = cluster.config
    scope = cluster.scope
    credentials = cluster.addons.credentials
    # The credentials exist only if the cloud controller is enabled. Validation has already rejected
    # autoscaled pools without it.
    if not config.autoscaled_pools or credentials is None:
        return list(after)
    groups = [_node_group(cluster, pool, join) for pool in config.autoscaled_pools]
    firewall = cluster.firewall if config.network.public_workers else None
    running = autoscaler(
        scope.name("autoscaler"),
        config,
        groups,
        firewall_id=firewall.worker_id if firewall else None,
        ssh_key_id=without_dependencies(cluster.ssh_key.key_id),
        credentials=credentials,
        rollouts=cluster.addons.rollouts,
        opts=options_after(cluster.in_cluster, waits_for(after)),
    )
    pools = [
        AutoscaledPool(
            scope.name(f"{group.pool.name}-nodes"),
            AutoscaledPoolProps(
                **vars(cluster.control_plane.rollout),
                pool=group.pool.name,
                config=cast_input(group.config),
                held=pausing_setting(config, group.pool.name)
                or cast_input(_obstacle(config, group)),
                hetzner_labels=cast_input(group.hetzner_labels) or None,
                option=group.option,
                fallback_options=group.fallback_options,
                expected=cast(ExpectedNode, group.expected),
            ),
            # A destroy skips this resource. `CloudCleanup` deletes the pool's servers once the
            # control planes are gone.
            scope.options(depends_on=[running], deleted_with=cluster.identity),
        )
        for group in groups
    ]
    return [*pools, *after]


def _obstacle(config: ClusterConfig, group: NodeGroup) -> pulumi.Input[str]:
    """Return why the autoscaler cannot create nodes, so that the old ones must stay, or ""."""
    types = [group.pool.server_type, *group.fallback_types]
    location = group.pool.location
    if (catalogue := config.catalogue) and not catalogue.can_autoscale(types, location):
        ended = [name for name in types if not catalogue.is_offered(name, location)]
        return f"{listed(ended)} cannot be ordered"
    if not (catalogue and config.talos.given("image")):
        return ""

    def is_deleted(late: ClusterConfig) -> bool:
        return bool(late.talos.image_id and late.catalogue and not late.catalogue.image)

    def reason(image: str, deleted: object) -> str:
        return "talos.image is missing" if deleted or image == NO_IMAGE else ""

    # A preview that does not know the image must announce the replacements.
    obstacle = none_if_unknown(apply_all(reason, group.image, config.once_validated(is_deleted)))
    return pulumi.Output.unsecret(obstacle.apply(lambda text: text or ""))


def _large_enough(config: ClusterConfig, pool: WorkerPoolConfig) -> list[str]:
    least = config.memory.get(pool.server_type, 0)
    return [name for name in pool.fallback_types if config.memory.get(name, inf) >= least]


def _closed_types(config: ClusterConfig, pool: WorkerPoolConfig) -> list[str]:
    """Return the cluster's fallback types, of which releases up to 0.14 have ordered nodes."""
    if pool.fallback_server_types is not None:
        return []
    heir = pool.with_values(fallback_server_types=config.fallback_server_types)
    catalogue = config.catalogue
    # A type that Hetzner does not know stops the autoscaler.
    return [
        name
        for name in _large_enough(config, heir)
        if not catalogue or name in catalogue.server_types
    ]


def _node_group(cluster: Assembly, pool: WorkerPoolConfig, join: WorkerArgs) -> NodeGroup:
    """Return the autoscaler's node group for a pool."""
    config = cluster.config
    group = naming.node_group(config.cluster_name, pool.name)
    labels = input_of(pool, lambda resolved: {**resolved.labels, naming.NODE_GROUP_LABEL: group})
    as_node = with_all_patches(config, pool).with_values(labels=labels)
    # The autoscaler names the servers.
    facts = worker_facts(as_node, "", join.get("public", True))
    machine_config = without_dependencies(
        machine_configuration("worker", join, facts, worker_patches(as_node), cluster.scope.parent)
    )
    made_as = f"{pool.server_type} {pool.location} {pool.generation}"
    # Select Oxide's snapshot by label instead of by ID, because a Talos upgrade deletes the old
    # snapshot before it updates the autoscaler.
    own_image = (
        "" if config.talos.given("image") else owned_by(config.cluster_name, pool.architecture)
    )
    image = pulumi.Output.from_input(
        image_for(cluster.images, pool.server_type, cluster.scope.parent)
    )

    def expected(text: str) -> pulumi.Input[dict[str, Any]]:
        return input_of(
            config, lambda resolved: with_run_error(expected_node)(resolved, pool, text)
        )

    return NodeGroup(
        cluster=config.cluster_name,
        pool=pool,
        hetzner_labels=with_custom(hetzner_labels(pool), hetzner_labels(config)),
        fallback_types=_large_enough(config, pool),
        closed_types=_closed_types(config, pool),
        image=without_dependencies(image.apply(lambda id_: own_image or id_)),
        user_data=machine_config.apply(with_run_error(user_data, cluster.scope.parent)),
        expected=machine_config.apply(expected),
        has_user_volume=pulumi.Output.unsecret(
            machine_config.apply(lambda text: "UserVolumeConfig" in text)
        ),
        # The hash need not be secret: the machine config contains long random keys, so it cannot be
        # guessed from the hash.
        config=pulumi.Output.unsecret(
            machine_config.apply(lambda text: fingerprint(f"{made_as} {text}"))
        ),
    )
