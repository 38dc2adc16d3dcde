"""
Declares a whole cluster from its settings and its components. Start reading here.

This code runs both for a `Cluster` and for a cluster that a program composes of separate
components, so both have the same resources in the same order. `Assembly.__init__` declares what
must exist before Cilium. `CiliumRelease` then declares Cilium and calls `Assembly.finish`, which
declares the remaining resources.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.clients.hetzner.account import Account
from oxide_components.common.facts.naming import CONTROL_PLANE_POOL, server_name
from oxide_components.common.process.progress import fact_text
from oxide_components.components.addons.wiring import Addons
from oxide_components.components.control_plane import ControlPlane
from oxide_components.components.parts.order import deferred_configs, nodes_as_wanted
from oxide_components.components.parts.standalone import ends_of_pools
from oxide_components.components.parts.update_warnings import word_warnings_for
from oxide_components.components.servers.join import JoinArgs, for_export
from oxide_components.components.servers.patch_preview import preview_patches
from oxide_components.components.servers.secret_patch_gate import generate_after
from oxide_components.components.worker_pool import WorkerPool
from oxide_components.engine.component import none_if_skipped
from oxide_components.engine.dependencies import waits_for, without_dependencies
from oxide_components.engine.own_process import exit_on_interrupt
from oxide_components.engine.properties import cast_input
from oxide_components.engine.scope import Scope
from oxide_components.provider.identity.admin_address import warn_of_new_address
from oxide_components.provider.identity.cluster_identity import ClusterIdentity
from oxide_components.provider.identity.running_versions import RunningVersions
from oxide_components.provider.machine_config.config_check import ConfigCheck, ConfigCheckProps
from oxide_components.provider.nodes.node_info import NodeInfo, node_table
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.outputs import after_outputs, hetzner_labels, pending_paths
from oxide_components.settings.schema.settings import WorkerPoolConfig

from . import arguments
from .autoscaling import autoscaled_pools
from .destroy_steps import cloud_cleanup, destroy_guard
from .foundation import Foundation, FoundationParts
from .permanent_settings import announce_permanent
from .summary import print_summary, what_next


@dataclass(frozen=True, kw_only=True)
class Parts(FoundationParts):
    """The components of one cluster, before their child resources have been declared."""

    control_plane: ControlPlane
    pools: Sequence[tuple[WorkerPool, WorkerPoolConfig]]


def declare_identity(
    config: ClusterConfig,
    scope: Scope,
    depends_on: Any = None,
    pools_so_far: pulumi.Output[list[str] | None] | None = None,
) -> ClusterIdentity:
    """
    Log the warnings about the settings and the cost estimate, and declare the `ClusterIdentity`.

    That resource rejects changes of immutable settings. All other resources depend on it, so a
    rejected change stops the whole update.
    """

    def warn(validated: ClusterConfig) -> None:
        for warning in validated.warnings:
            pulumi.log.warn(warning, scope.parent)

    exit_on_interrupt()
    word_warnings_for(config.form)
    config.once_validated(warn)
    cost = config.monthly_cost and config.monthly_cost.summary
    for text in filter(None, (config.cost, fact_text(prices=config.prices, cost=cost))):
        pulumi.log.info(text, scope.parent)
    is_composed = pools_so_far is not None
    if is_composed and config.late:
        # See `Assembly._declare_check`.
        outputs, profiles = after_outputs(config.network), arguments.empty_profiles(config)
    else:
        outputs, profiles = after_outputs(config), cast_input(arguments.profiles(config))
    options = scope.options(protect=config.deletion_protection, depends_on=depends_on)
    if outputs:
        options = options.merge(pulumi.ResourceOptions(depends_on=outputs))
    options = options.merge(announce_permanent(config, scope.parent))
    args: Any = {**arguments.identity(config, profiles), "pools_so_far": pools_so_far}
    return ClusterIdentity(scope.name("identity"), args, options)


class Assembly:
    """
    Declares the resources of one cluster.

    Resources that belong to no single component, such as the Kubernetes provider, get their parent
    and name prefix from `scope`.
    """

    def __init__(
        self,
        config: ClusterConfig,
        account: Account,
        identity: ClusterIdentity,
        parts: Parts,
        scope: Scope,
    ) -> None:
        """Declare all resources that must exist before Cilium is installed."""
        self.config, self.identity, self.scope = config, identity, scope
        self.plane, self._pools = parts.control_plane, parts.pools
        self.is_composed = parts.image is not None
        with_nodes = [self.plane, *(pool for pool, _ in parts.pools)]
        check = self._declare_check(with_nodes) if self.is_composed and config.late else identity
        for part in with_nodes:
            part.attach(identity, hetzner_labels(config), check)
        self.base = Foundation(config, identity, check, parts, scope)
        config.once_validated(self._preview_patches)
        self._declare_servers()
        self.in_cluster = self._declare_provider()
        network_id, kubeconfig = self.base.network.network_id, self.plane.provider_kubeconfig
        self.addons = Addons(config, account, network_id, self.in_cluster, kubeconfig, scope)

    def finish(self, cilium: pulumi.Resource) -> None:
        """Declare everything that needs Cilium, and set the outputs of the control plane."""
        finished = self._declare_rolling_update(cilium)
        late = self.addons.declare_late(self.nodes, self._rollout, after=finished)
        versions = RunningVersions(
            self.scope.name("running-versions"),
            self.identity,
            self.nodes,
            self.plane.provider_kubeconfig,
            self.scope.options(),
        )
        last = [*finished, *late, versions, cilium]
        self._declare_destroy_guard([*last, *self._finish_rotation(last)])
        self.versions = versions.after(finished, is_held=bool(arguments.held(self.config)))
        self._set_outputs(finished)
        if self.config.given("admin_cidrs") is None:
            warn_of_new_address(self.identity.admin_cidrs)
        print_summary(
            self.config.cluster_name, self.nodes, self.plane.outputs, finished, self.scope.parent
        )

    def _declare_check(self, with_nodes: Sequence[pulumi.Resource]) -> pulumi.Resource:
        """
        Declare the resource that waits for the Outputs of a composed cluster, and validates them.

        In a `Cluster`, the `ClusterIdentity` does that. Here it must not wait for them, because
        they may depend on the cluster's `Network`, which depends on the identity.
        """
        cluster = self.config.cluster_name
        props = ConfigCheckProps(
            cluster_name=cluster,
            node_name=server_name(cluster, CONTROL_PLANE_POOL, 1),
            node_profiles=cast_input(arguments.profiles(self.config)),
            talos_version=cast_input(self.identity.talos_version),
            contract=cast_input(self.identity.contract),
        )
        options = self.scope.options(depends_on=[self.identity, *after_outputs(self.config)])
        check = ConfigCheck(self.scope.name("config-check"), props, options)
        for component in (*with_nodes, self.scope.parent):
            generate_after(component, check)
        return check

    def _preview_patches(self, config: ClusterConfig) -> None:
        preview_patches(
            arguments.patches_to_preview(config),
            machine_secrets=self.base.secrets.machine_secrets,
            config_contract=self.identity.contract,
            kubernetes_version=self.identity.kubernetes_version,
            parent=self.scope.parent,
        )

    def _declare_servers(self) -> None:
        """Declare the servers and the desired state of all nodes."""
        config, base, scope = self.config, self.base, self.scope
        facts = arguments.facts(base)
        self._join = arguments.join(base, facts)
        self._system = arguments.wanted_system(config, self.identity)
        # Everything that connects to the cluster waits for `cleanup`, and so for the firewalls. If
        # the operator's IP address has changed, the firewalls allow it by then.
        after_network = scope.options(depends_on=[base.network.last, *base.firewalls])
        cleanup = cloud_cleanup(config, base.network.network_id, after_network, scope)
        with deferred_configs() as configs:
            self.plane.declare(
                arguments.control_plane(base, facts),
                protect=config.deletion_protection,
                after=[cleanup],
                rollout=arguments.rollout(base),
                configs=configs.output,
                unused_addresses=config.unused_addresses,
                upgrade_held=arguments.held(config),
            )
            self.nodes = [*self.plane.nodes, *self._declare_workers()]
            configs.declare(self.nodes, config.cluster_name, self._system, scope)
        self._rollout = self.plane.rollout

    @property
    def _join_now(self) -> JoinArgs:
        """
        The values that workers need to join the cluster. New workers get the Kubernetes version
        that the API servers run before this update, not the desired version.
        """
        return {**self._join, "kubernetes_version": self.plane.kubernetes_version}

    def _declare_workers(self) -> list[NodeInfo]:
        """
        Declare the workers of all pools, and return them.

        Their servers are created after the control planes' servers, so that the control planes are
        served first if Hetzner's capacity or the project's quota runs out.
        """
        # A pool with fallback types tests which type is available by creating temporary servers.
        # The result is unreliable while another pool creates servers, so pools then go one by one.
        one_by_one = any(settings.size and settings.fallback_types for _, settings in self._pools)
        workers, earlier = [], self.plane.nodes
        for pool, settings in self._pools:
            servers = [node["server"] for node in earlier]
            plan = arguments.worker_pool(
                self.config, settings, self._join_now, self.plane.roster, servers
            )
            pool.declare(replace(plan, is_composed=self.is_composed))
            workers += pool.nodes
            earlier = pool.nodes if one_by_one and pool.nodes else earlier
        return workers

    def _declare_provider(self) -> pulumi.ResourceOptions:
        """Declare the Kubernetes provider, and return the options for objects in the cluster."""
        provider = kubernetes.Provider(
            self.scope.name("kubernetes"),
            kubeconfig=without_dependencies(self.plane.provider_kubeconfig),
            # Without a fixed identifier, a renewed kubeconfig would make Pulumi replace all
            # resources of this provider.
            cluster_identifier=self.config.cluster_name,
            # If a new stack restores an etcd snapshot, the Kubernetes objects already exist.
            upsert_existing_objects=True,
            enable_patch_force=True,
            # Lets a refresh succeed while the control plane in the provider's kubeconfig is down.
            # See `ApiGateLifeCycle`.
            skip_update_unreachable=without_dependencies(self.plane.has_checked_address),
            opts=self.scope.options(),
        )
        # With `deleted_with`, a destroy does not delete the Kubernetes objects one by one. They
        # disappear with the servers, so the API need not be reachable.
        return self.scope.options(provider=provider, deleted_with=self.identity)

    def _declare_rolling_update(self, cilium: pulumi.Resource) -> list[pulumi.Resource]:
        """
        Declare the updates of control planes, workers, Kubernetes and autoscaled pools. Return the
        resources that finish last.
        """
        finished = nodes_as_wanted(
            [self.plane.nodes, *(pool.nodes for pool, _ in self._pools)],
            self._rollout,
            self.plane.roster,
            self._system,
            after=[
                self.plane.gate,
                self.addons.release_drift(cilium),
                *self.addons.before_configs(cilium),
                *waits_for(self.plane.targets),
            ],
            scope=self.scope,
        )
        # The autoscaler is updated after the Kubernetes upgrade, so its nodes get the desired
        # version. While the upgrade is paused, they get the running version.
        join = self._join_now if arguments.held(self.config) else self._join
        return autoscaled_pools(
            self.base, join, self._rollout, self.addons.credentials, self.in_cluster, finished
        )

    def _finish_rotation(self, last: Sequence[pulumi.Resource]) -> list[pulumi.Resource]:
        if not (rotation := self.base.rotation):
            return []
        self.plane.provider_guard.enforce(self.plane.gate)
        pools = ends_of_pools(self.config.cluster_name)
        return [rotation.finish(self._rollout, [node["name"] for node in self.nodes], last, pools)]

    def _declare_destroy_guard(self, finished: Sequence[pulumi.Resource]) -> None:
        dns_names = [name for node in self.nodes for name in node.get("names", ())]
        last = [*finished, *self.plane.targets, *self.base.for_new_servers, *dns_names]
        pools = ends_of_pools(self.config.cluster_name)
        destroy_guard(self.config, self.base.network.network_id, last, pools, self.scope)

    def _set_outputs(self, finished: Sequence[pulumi.Resource]) -> None:
        plane = self.plane
        plane.join = arguments.join_of_others(self.base, self._join, self._rollout)
        if self.base.rotation:
            plane.join["machine_secrets"] = self.base.rotation.secrets_after(finished)
        unknown_settings = self.config.once_validated(pending_paths)
        plane.outputs = {
            "endpoint": plane.endpoint,
            "adminCidrs": none_if_skipped(self.base.admin_cidrs),
            "nodes": none_if_skipped(node_table(self.nodes)),
            "kubeconfig": plane.kubeconfig,
            "talosconfig": plane.talosconfig,
            # Make the whole value secret: YAML programs do not keep nested values secret, and the
            # value is too long to display.
            "join": pulumi.Output.secret(for_export(plane.join, unknown_settings)),
            "versions": self.versions,
            # Pulumi sorts the outputs by name, so this one is shown last.
            "whatNext": what_next(plane.kubeconfig),
        }
