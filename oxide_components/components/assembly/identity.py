"""Declares the resources that validate a cluster's settings before anything else is changed."""

from dataclasses import replace
from typing import Any

import pulumi

from oxide_components.common.facts.naming import CONTROL_PLANE_POOL, server_name
from oxide_components.common.process.progress import fact_text
from oxide_components.components.machine_config.secret_patch_gate import generate_after
from oxide_components.engine.own_process import exit_on_interrupt
from oxide_components.engine.properties import cast_input
from oxide_components.provider.config_check import ConfigCheck, ConfigCheckProps
from oxide_components.provider.identity.cluster_identity import ClusterIdentity
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.outputs import after_outputs, hetzner_labels
from oxide_components.settings.safe_defaults import choices, unsuitable_defaults

from . import resource_args
from .context import Assembly
from .permanent_settings import announce_permanent
from .warnings import first_history, unmet_needs


def declare_identity(cluster: Assembly) -> ClusterIdentity:
    config = cluster.config
    scope = cluster.scope
    exit_on_interrupt()
    _log_cost(config, scope.parent)
    profiles: pulumi.Input[str]
    if _has_own_check(cluster):
        outputs = after_outputs(config.network)
        profiles = resource_args.empty_profiles(config)
    else:
        outputs = after_outputs(config)
        profiles = resource_args.profiles(config)
    options = scope.options(protect=config.deletion_protection, depends_on=cluster.depends_on)
    if outputs:
        options = options.merge(pulumi.ResourceOptions(depends_on=outputs))
    options = options.merge(announce_permanent(config, scope.parent))
    if (generation := config.credentials.generation) > 1:
        # Check first: once the identity has recorded a generation, it cannot be lowered.
        plane = cluster.control_plane
        check = plane.provider_guard.refuse_rotation(plane, config.cluster_name, generation)
        checked: pulumi.Output[Any] = pulumi.Output.from_input(check)
        options = options.merge(pulumi.ResourceOptions(depends_on=[checked]))
    props = replace(
        resource_args.identity(config, profiles),
        empty_pools=cluster.empty_pools,
        history="" if _has_own_check(cluster) else cast_input(first_history(config)),
        unmet_needs="" if _has_own_check(cluster) else cast_input(unmet_needs(config)),
        is_restore=_is_restore(config),
        choices=choices(config),
        unsuitable_defaults=unsuitable_defaults(config),
    )
    return ClusterIdentity(scope.name("identity"), props, options)


def declare_settings_check(cluster: Assembly) -> pulumi.Resource:
    """Return the resource that validates the settings once their Outputs have resolved."""
    if not _has_own_check(cluster):
        return cluster.identity
    config = cluster.config
    props = ConfigCheckProps(
        cluster_name=config.cluster_name,
        node_name=server_name(config.cluster_name, CONTROL_PLANE_POOL, 1),
        node_profiles=cast_input(resource_args.profiles(config)),
        talos_version=cast_input(cluster.identity.talos_version),
        contract=cast_input(cluster.identity.contract),
        history=cast_input(first_history(config)),
        unmet_needs=cast_input(unmet_needs(config)),
        is_restore=_is_restore(config),
        choices=choices(config),
        safe_defaults=cast_input(cluster.safe_defaults),
    )
    options = cluster.scope.options(depends_on=[cluster.identity, *after_outputs(config)])
    check = ConfigCheck(cluster.scope.name("config-check"), props, options)
    for component in (*cluster.with_nodes, cluster.scope.parent):
        generate_after(component, check)
    return check


def attach_components(cluster: Assembly) -> None:
    """Make the resources of all components wait for the validation, and give them the labels."""
    labels = hetzner_labels(cluster.config)
    cluster.network.attach(cluster.identity, labels)
    for part in filter(
        None, (*cluster.with_nodes, cluster.firewall, cluster.image, cluster.secrets)
    ):
        part.attach(cluster.identity, labels, cluster.check)


def _has_own_check(cluster: Assembly) -> bool:
    """
    Return whether the identity must not wait for the Outputs among the settings.

    In a composed cluster, they may depend on its `Network`, which depends on the identity.
    """
    return cluster.is_composed and bool(cluster.config.late)


def _is_restore(config: ClusterConfig) -> bool | None:
    return bool(config.backup.restore_from) or None


def _log_cost(config: ClusterConfig, parent: pulumi.Resource) -> None:
    cost = config.monthly_cost and config.monthly_cost.summary
    for text in filter(None, (config.cost, fact_text(prices=config.prices, cost=cost))):
        pulumi.log.info(text, parent)
