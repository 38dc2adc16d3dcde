"""
The `Cluster` component, which creates a whole cluster. The module `assembly` declares its
resources.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any, Final, cast

import pulumi

from oxide_components.clients.hetzner.account import account_of
from oxide_components.common.facts import naming
from oxide_components.components.servers.join import JoinArgs
from oxide_components.engine.component import with_run_error
from oxide_components.engine.options import warn_of_ignored_options
from oxide_components.engine.resource import with_own_provider
from oxide_components.engine.scope import Scope
from oxide_components.provider.hetzner.ownership import labelled
from oxide_components.provider.nodes.node_info import NodeInfo
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.outputs import hetzner_labels

from .assembly.arguments import talos_problems
from .assembly.steps import Assembly, Parts, declare_identity
from .cilium_release import CiliumRelease
from .control_plane import ControlPlane, ControlPlaneSpec
from .firewall import Firewall
from .network import Network
from .parts.typed_arguments import ClusterDict
from .parts.update_warnings import with_update_warnings
from .talos_secrets import TalosSecrets
from .worker_pool import WorkerPool

_DEFAULTS: Final[ClusterDict] = {}


class Cluster(pulumi.ComponentResource):
    """
    A whole Talos Kubernetes cluster on Hetzner Cloud.

        cluster = Cluster("prod", {"workers": 3, "cilium": {"hubble": "ui"}})

    The arguments are the stack settings in snake_case, and all of them have defaults.
    """

    endpoint: pulumi.Output[str]
    """URL of the Kubernetes API."""
    kubeconfig: pulumi.Output[str]
    """Admin kubeconfig (secret)."""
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

    def __init__(
        self,
        name: str,
        args: ClusterDict = _DEFAULTS,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        """
        Declare the cluster. Raises one `pulumi.RunError` that lists all invalid arguments, if there
        are any.

        `name` is the prefix of all Pulumi resource names, and the default of `cluster_name`. `args`
        can also be the result of `load_config`.
        """
        account = account_of(opts)
        check = with_run_error(partial(ClusterConfig.of, talos_check=talos_problems))
        given: Any = args or {}
        config = given if isinstance(given, ClusterConfig) else check(name, given, None, account)
        own = pulumi.ResourceOptions.merge(
            with_own_provider(
                name, opts, account=account, protected=config.deletion_protection, form=config.form
            ),
            labelled(lambda: identity.uid, lambda: hetzner_labels(config)),
        )
        super().__init__(naming.TYPE_CLUSTER, name, {}, with_update_warnings(own))
        warn_of_ignored_options(self, opts)
        scope = Scope(self, f"{name}-")
        identity = declare_identity(config, scope, opts.depends_on if opts else None)
        cluster = Assembly(config, account, identity, _parts(config, scope), scope)
        CiliumRelease(scope.name("cilium"), cast(Any, cluster), scope.options())

        self._plane = plane = cluster.plane
        self.endpoint, self.join = plane.endpoint, plane.join
        self.kubeconfig, self.talosconfig = plane.kubeconfig, plane.talosconfig
        self.nodes, self.versions = cluster.nodes, cluster.versions
        self.admin_cidrs = cluster.base.admin_cidrs
        self.register_outputs({"endpoint": self.endpoint})

    @property
    def outputs(self) -> dict[str, Any]:
        """
        The values to export as stack outputs. The `oxide` command and worker pools in other stacks
        read them.
        """
        return dict(self._plane.outputs)


def _parts(config: ClusterConfig, scope: Scope) -> Parts:
    """
    Create the cluster's components with empty arguments, because `config` already has all settings.
    """
    options, is_public = scope.options(), config.network.public_control_planes
    plane = ControlPlane(scope.name(naming.CONTROL_PLANE_POOL), cast(ControlPlaneSpec, {}), options)
    return Parts(
        network=Network(scope.name("network"), {}, options),
        firewall=Firewall(scope.name("firewall"), {}, options) if is_public else None,
        image=None,
        secrets=TalosSecrets(scope.name("secrets"), {}, options),
        control_plane=plane,
        pools=[
            (WorkerPool(scope.name(pool.name), {"control_plane": plane}, options), pool)
            for pool in config.pools
            if pool.size
        ],
    )
