"""The component of a whole cluster: which part gets what, and what waits for what."""

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.addons.wiring import Addons, cloud_cleanup, destroy_guard
from oxide_components.clients.account import account_of
from oxide_components.cluster.admin_address import warn_of_new_address
from oxide_components.cluster.identity import ClusterIdentity
from oxide_components.cluster.running_versions import RunningVersions
from oxide_components.engine.component import with_run_error
from oxide_components.engine.dependencies import fact, waits_for
from oxide_components.engine.progress import fact_text
from oxide_components.engine.resource import with_own_provider
from oxide_components.engine.scope import Scope
from oxide_components.facts import naming
from oxide_components.hetzner.ownership import labelled
from oxide_components.nodes.join import JoinArgs
from oxide_components.nodes.node_info import NodeInfo, node_table
from oxide_components.nodes.workers import PlannedPool
from oxide_components.rollout.order import broken_nodes_first, deferred_repairs, nodes_as_wanted
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.talos.patch_preview import preview_patches

from . import arguments
from .autoscaling import autoscaled_pools
from .cilium_release import declare_cilium
from .control_plane import ControlPlane
from .foundation import Foundation
from .summary import print_summary, what_next
from .worker_pool import WorkerPool, ends_of_pools

if TYPE_CHECKING:
    from oxide_components.cluster.typed_arguments import ClusterDict


class Cluster(pulumi.ComponentResource):
    """
    A whole cluster.

        cluster = Cluster("prod", {"workers": 3, "cilium": {"hubble": "ui"}})

    The arguments are the settings of docs/configuration.md, with their names in snake_case; all have defaults.
    """

    endpoint: pulumi.Output[str]
    """Address of the Kubernetes API."""
    kubeconfig: pulumi.Output[str]
    """Kubeconfig of the administrator (secret)."""
    talosconfig: pulumi.Output[str]
    """Talos client configuration of the administrator (secret)."""
    join: JoinArgs
    """What a `WorkerPool` needs to join, in this program or, as an output of the stack, in another one. It holds the cluster's secrets."""
    nodes: list[NodeInfo]
    """All nodes: control planes first, then pool by pool."""
    admin_cidrs: pulumi.Input[Sequence[str]]
    """Ranges that reach the cluster's APIs."""
    versions: dict[str, pulumi.Output[str]]
    """Versions of Talos, Kubernetes and Cilium. An upgrade counts once all nodes have it."""

    def __init__(
        self,
        name: str,
        args: "ClusterConfig | ClusterDict | None" = None,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        """
        Declare the cluster; a `pulumi.RunError` has everything that is wrong with the arguments.

        `name` begins the names of all its resources, and is its own name unless `args` has a `cluster_name`.
        """
        account = account_of(opts)
        check = with_run_error(ClusterConfig.of)
        config = args if isinstance(args, ClusterConfig) else check(name, args or {}, None, account)
        own = pulumi.ResourceOptions.merge(
            with_own_provider(name, opts, account=account, protected=config.deletion_protection),
            labelled(lambda: identity.uid),
        )
        super().__init__(naming.TYPE_CLUSTER, name, {}, own)
        for warning in config.warnings:
            pulumi.log.warn(warning, self)
        cost = config.monthly_cost and config.monthly_cost.summary
        for text in filter(None, (config.cost, fact_text(prices=config.prices, cost=cost))):
            pulumi.log.info(text, self)
        scope, protect = Scope(self, f"{name}-"), config.deletion_protection

        identity = ClusterIdentity(
            scope.name("identity"),
            arguments.identity(config),
            # Everything else waits for the identity.
            scope.options(protect=protect, depends_on=opts.depends_on if opts else None),
        )
        base = Foundation(config, identity, scope)
        preview_patches(
            arguments.patches_to_preview(config),
            machine_secrets=base.secrets.machine_secrets,
            config_contract=identity.contract,
            kubernetes_version=identity.kubernetes_version,
            parent=self,
        )
        facts = arguments.facts(base)
        join = arguments.join(base, facts)
        plans = arguments.worker_pools(config, join)

        # An operator whose address has changed is let in before anything needs the cluster.
        after_network = scope.options(depends_on=[base.network.last, *base.firewalls])
        network_id = base.network.network_id
        cleanup = cloud_cleanup(config, network_id, after_network, scope)
        system = arguments.wanted_system(config, identity)
        with deferred_repairs() as repairs:
            # Its roster lists the workers too, and lets removed nodes leave.
            control_plane = ControlPlane(
                scope.name(naming.CONTROL_PLANE_POOL),
                arguments.control_plane(base, facts, plans),
                scope.options(depends_on=[identity]),
                protect=protect,
                after=[cleanup],
                before_roster=[repairs.output],
                is_validated=True,
                unused_addresses=config.unused_addresses,
                upgrade_held=arguments.held(config),
            )
            join_now: JoinArgs = {**join, "kubernetes_version": control_plane.kubernetes_version}
            plans = [replace(plan, join=join_now) for plan in plans]
            pools = _worker_pools(plans, control_plane, identity, scope)
            self.nodes = [*control_plane.nodes, *(node for pool in pools for node in pool.nodes)]
            rollout = arguments.rollout(base, control_plane)
            repairs.declared = broken_nodes_first(
                self.nodes, rollout, system, after=cleanup, scope=scope
            )

        kubeconfig = control_plane.provider_kubeconfig
        in_cluster = scope.options(
            provider=kubernetes.Provider(
                scope.name("kubernetes"),
                kubeconfig=fact(kubeconfig),
                # Without it a renewed kubeconfig would replace everything in the cluster.
                cluster_identifier=config.cluster_name,
                # A new stack finds its objects there already where a snapshot of the old one's etcd was restored.
                upsert_existing_objects=True,
                enable_patch_force=True,
                # A refresh then works without this control plane: see `ApiGateLifeCycle`.
                skip_update_unreachable=fact(control_plane.has_checked_address),
                opts=scope.options(),
            ),
            # A whole destroy takes the cluster with its servers; it need not answer any more.
            deleted_with=identity,
        )
        addons = Addons(config, account, network_id, in_cluster, kubeconfig, scope)
        cilium = declare_cilium(
            config,
            identity.cilium_version,
            kubeconfig,
            in_cluster,
            after=addons.before_cilium,
            scope=scope,
        )
        finished = nodes_as_wanted(
            [control_plane.nodes, *(pool.nodes for pool in pools)],
            rollout,
            control_plane.roster,
            system,
            after=[
                control_plane.gate,
                addons.release_drift(cilium),
                *addons.before_configs(cilium),
                *waits_for(control_plane.targets),
            ],
            scope=scope,
        )
        # The autoscaler gets its config after the upgrade, unless that is held back.
        join_then = join_now if arguments.held(config) else join
        finished = autoscaled_pools(
            base, join_then, rollout, addons.credentials, in_cluster, finished
        )
        late = addons.declare_late([node["name"] for node in self.nodes], after=finished)
        names = [name for node in self.nodes for name in node.get("names", ())]
        versions = RunningVersions(
            scope.name("running-versions"), identity, self.nodes, kubeconfig, scope.options()
        )
        last = [
            *finished,
            *late,
            versions,
            cilium,
            *control_plane.targets,
            *base.for_new_servers,
            *names,
        ]
        destroy_guard(config, network_id, last, ends_of_pools(config.cluster_name), scope)

        self.endpoint = control_plane.endpoint
        self.kubeconfig = control_plane.kubeconfig
        self.talosconfig = control_plane.talosconfig
        self.join = arguments.join_of_others(base, join, rollout)
        self.admin_cidrs = base.admin_cidrs
        if config.admin_cidrs is None:
            warn_of_new_address(identity.admin_cidrs)
        self.versions = versions.after(finished, is_held=bool(arguments.held(config)))
        self.register_outputs({"endpoint": self.endpoint})
        print_summary(self, config, finished)

    @property
    def outputs(self) -> dict[str, Any]:
        """What a stack should show of its cluster: the command `oxide` and pools of other programs read it."""
        return {
            "endpoint": self.endpoint,
            "adminCidrs": self.admin_cidrs,
            "nodes": node_table(self.nodes),
            "kubeconfig": self.kubeconfig,
            "talosconfig": self.talosconfig,
            # One secret: programs in YAML lose those that lie inside, and people see no end of it.
            "join": pulumi.Output.secret(self.join),
            "versions": self.versions,
            # Pulumi shows the outputs by name, so that this is the last one.
            "whatNext": what_next(self.kubeconfig),
        }


def _worker_pools(
    plans: Sequence[PlannedPool],
    control_plane: ControlPlane,
    identity: ClusterIdentity,
    scope: Scope,
) -> list[WorkerPool]:
    """Declare the pools. If stock or limits run out, the control planes have their servers."""
    # A trial order proves nothing while another pool draws from the same stock.
    in_turn = any(plan.pool.fallback_types for plan in plans)
    pools, earlier = [], control_plane.nodes
    for plan in plans:
        servers = [node["server"] for node in earlier]
        pool = WorkerPool(
            scope.name(plan.pool.name),
            replace(plan, roster=control_plane.roster, ordered_after=servers),
            scope.options(depends_on=[identity]),
        )
        pools.append(pool)
        earlier = pool.nodes if in_turn else earlier
    return pools
