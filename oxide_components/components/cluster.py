"""Creates the other components from one set of settings. `assembly/steps` declares the cluster."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Unpack

import pulumi

from oxide_components.clients.hetzner.account import Account, account_of
from oxide_components.cluster.hetzner.ownership import labelled
from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.common.facts import naming
from oxide_components.components.servers.join import JoinArgs
from oxide_components.engine.component import with_run_error
from oxide_components.engine.options import warn_of_ignored_options
from oxide_components.engine.resource import with_own_provider
from oxide_components.engine.scope import Scope
from oxide_components.engine.stack_traces import without_stack_traces
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.outputs import hetzner_labels

from .arguments.given import NO_ARGS, given_arguments, refuse_keywords
from .arguments.network_guesses import meant_for_cluster
from .arguments.typed_arguments import ClusterDict
from .assembly.context import Assembly
from .assembly.resource_args import talos_problems
from .assembly.steps import declare_cluster
from .cilium_release import CiliumRelease
from .control_plane import ControlPlane
from .firewall import Firewall
from .guards.provider_dependencies import watch_provider_dependencies
from .guards.provider_guard import ProviderGuard
from .guards.update_warnings import with_update_warnings
from .network import Network
from .talos_secrets import TalosSecrets
from .worker_pool import WorkerPool


class Cluster(pulumi.ComponentResource):
    """
    A whole Talos Kubernetes cluster on Hetzner Cloud.

        cluster = Cluster("prod", pod_cidr="10.0.128.0/17")

    The arguments are the stack settings in snake_case, and all of them have defaults. Set
    `pod_cidr` before you create the cluster. It limits the number of nodes.
    """

    endpoint: pulumi.Output[str]
    """URL of the Kubernetes API."""
    kubeconfig: pulumi.Output[str]
    """Admin kubeconfig (secret)."""
    provider_kubeconfig: pulumi.Output[str]
    """
    Admin kubeconfig for a Pulumi Kubernetes provider (secret). It points to the IP address of a
    control plane that is ready, so the provider needs a fixed `cluster_identifier`.
    """
    talosconfig: pulumi.Output[str]
    """Admin configuration for talosctl (secret)."""
    join: JoinArgs
    """
    The value to pass as `join` to an additional `WorkerPool`. It contains the cluster's secrets.
    """
    nodes: list[NodeInfo]
    """All nodes except autoscaled ones: first the control planes, then the workers of each pool."""
    admin_cidrs: pulumi.Input[Sequence[str]]
    """CIDRs that can reach the Kubernetes API and the Talos API."""
    versions: dict[str, pulumi.Output[str]]
    """
    The running versions of Talos, Kubernetes and Cilium. While an upgrade is incomplete, the older
    version is reported.
    """

    @without_stack_traces
    def __init__(
        self,
        name: str,
        args: ClusterDict = NO_ARGS,
        opts: pulumi.ResourceOptions | None = None,
        **keywords: Unpack[ClusterDict],
    ) -> None:
        """
        Declare the cluster. Raises one `pulumi.RunError` that lists all invalid arguments, if there
        are any.

        `name` is the prefix of all Pulumi resource names, and the default of `cluster_name`. `args`
        can also be the result of `load_config`.
        """
        account = account_of(opts)
        config = _validated(name, args, keywords, account)
        own_opts = with_own_provider(
            name, opts, account=account, protected=config.deletion_protection, form=config.form
        )
        labels = labelled(lambda: cluster.identity.uid, lambda: hetzner_labels(config))
        own_opts = with_update_warnings(pulumi.ResourceOptions.merge(own_opts, labels))
        # A component's children get only the stack transformations that precede the component.
        provider_guard = ProviderGuard()
        provider_guard.watch()
        watch_provider_dependencies()
        super().__init__(naming.TYPE_CLUSTER, name, {}, own_opts)
        warn_of_ignored_options(self, opts)

        scope = Scope(self, f"{name}-")
        cluster = _assembly(config, account, scope, opts.depends_on if opts else None)
        cluster.control_plane.provider_guard = provider_guard
        cilium = partial(CiliumRelease.of_cluster, scope.name("cilium"), scope.options())
        declare_cluster(cluster, cilium)

        self._plane = cluster.control_plane
        self.endpoint = self._plane.endpoint
        self.join = self._plane.join
        self.kubeconfig = self._plane.kubeconfig
        self.provider_kubeconfig = self._plane.provider_kubeconfig
        self.talosconfig = self._plane.talosconfig
        self.versions = self._plane.outputs["versions"]
        self.nodes = cluster.nodes
        self.admin_cidrs = cluster.admin_cidrs
        self.register_outputs({"endpoint": self.endpoint})

    @property
    def kubernetes_options(self) -> pulumi.ResourceOptions:
        """Resource options for your own Kubernetes objects and Helm charts."""
        return self._plane.kubernetes_options

    @property
    def outputs(self) -> dict[str, Any]:
        """
        The values to export as stack outputs. The `oxide` command and worker pools in other stacks
        read them.
        """
        return dict(self._plane.outputs)


def _validated(
    name: str, args: object, keywords: Mapping[str, Any], account: Account
) -> ClusterConfig:
    title = f"Cluster {name}"
    if isinstance(args, ClusterConfig):
        refuse_keywords(title, keywords, "pass them as load_config(overrides={...})")
        # The result of `load_config` refuses to be copied with other values.
        return ClusterConfig(**vars(args))
    given, misplaced = meant_for_cluster(title, given_arguments(title, args, keywords))
    return with_run_error(ClusterConfig.of)(
        name, given, None, account, talos_check=talos_problems, misplaced_network=misplaced
    )


def _assembly(config: ClusterConfig, account: Account, scope: Scope, depends_on: Any) -> Assembly:
    options = scope.options()
    is_public = config.network.public_control_planes
    pools = [pool for pool in config.pools if pool.size]
    return Assembly(
        config=config,
        account=account,
        scope=scope,
        depends_on=depends_on,
        network=Network.of_cluster(scope.name("network"), options),
        firewall=Firewall.of_cluster(scope.name("firewall"), options) if is_public else None,
        secrets=TalosSecrets.of_cluster(scope.name("secrets"), options),
        control_plane=ControlPlane.of_cluster(scope.name(naming.CONTROL_PLANE_POOL), options),
        pools=[(WorkerPool.of_cluster(scope.name(pool.name), options), pool) for pool in pools],
    )
