"""
Declares the control planes' servers, the etcd bootstrap and the cluster's credentials.

Start at `ControlPlane.declare`, which `assembly/steps` calls. It generates each node's machine
config from `TalosSecrets`, and passes it to a Hetzner server as `user_data` (`servers/nodes`).
`Bootstrap` then starts etcd on one server, unless any has etcd data.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cached_property, partial
from typing import Any, Unpack

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.cluster.bootstrap.bootstrap_props import (
    Addresses,
    BootstrapNode,
    BootstrapProps,
)
from oxide_components.cluster.nodes.inputs import ChangeInputs
from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.cluster.nodes.roster_props import RosterProps
from oxide_components.cluster.nodes.running_kubernetes import RunningKubernetesProps
from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import Endpoint, PlannedNode
from oxide_components.engine.dependencies import waits_for, without_dependencies
from oxide_components.engine.properties import cast_input
from oxide_components.engine.resource import with_own_provider
from oxide_components.engine.scope import Scope
from oxide_components.engine.stack_traces import without_stack_traces
from oxide_components.provider.bootstrap.api_gate import ApiGate
from oxide_components.provider.bootstrap.bootstrap import Bootstrap
from oxide_components.provider.nodes.roster import Roster
from oxide_components.provider.nodes.running_kubernetes import RunningKubernetes

from .api_access import ApiAccess
from .applications import Applications
from .arguments.given import NO_ARGS, given_arguments
from .arguments.spec_types import ControlPlaneSettings
from .arguments.typed_arguments import ApiDict, TalosDict
from .base.part import Part
from .firewall import Firewall
from .guards.provider_guard import GuardedCluster, ProviderGuard
from .image import Image
from .machine_config.cluster_args import ClusterArgs
from .machine_config.documents import NodeFacts
from .machine_config.provider_functions import talosconfig
from .network import Network
from .previewed_kubeconfig import known_in_preview
from .servers.control_planes import PlannedControlPlanes, control_plane_patches
from .servers.image_selection import image_for
from .servers.join import JoinArgs
from .servers.nodes import declare_node, machine_configuration
from .servers.server import ServerPool
from .servers.workers import planned_workers, pool_taints
from .talos_secrets import TalosSecrets


class _OptionalArguments(ControlPlaneSettings, total=False):
    network: Network | None
    """The cluster's network. Default: a `Network` without arguments."""
    image: Image | None
    """The Talos version and image of all nodes. Default: an `Image` with only `talos_version`."""
    talos_version: str | None
    """Only without `image`: the Talos version of all nodes. Default: that of an `Image`."""
    firewall: Firewall | None
    """
    The cluster's firewalls. Required unless `public_nodes` of the `Network` is `none`. Default:
    none.
    """
    talos: TalosDict
    """This component's settings under `talos`, nested as in `Cluster`. Default: none."""
    api: ApiDict
    """This component's settings under `api`, nested as in `Cluster`. Default: none."""


class ControlPlaneSpec(_OptionalArguments):
    """The arguments of a `ControlPlane`. These include the cluster-wide settings."""

    secrets: TalosSecrets
    """The cluster's CAs and tokens."""


class _Keywords(_OptionalArguments, total=False):
    """None is required, because `args` can take their place."""

    secrets: TalosSecrets


class ControlPlane(Part):
    """
    A cluster's control plane nodes, etcd bootstrap and credentials.

        plane = ControlPlane("cp", secrets=secrets, firewall=firewall, count=3)

    Its children are declared when `CiliumRelease` completes the cluster.

    A new version, config patch or server type is applied in place, to one node at a time.
    """

    type_token = naming.TYPE_CONTROL_PLANE
    order_error: pulumi.RunError | None = None
    _after: Sequence[pulumi.Resource] = ()
    _applications: Applications | None = None

    endpoint: pulumi.Output[str]
    """URL of the Kubernetes API."""
    kubeconfig: pulumi.Output[str]
    """Admin kubeconfig with a context for each control plane (secret)."""
    provider_kubeconfig: pulumi.Output[str]
    """
    Admin kubeconfig for a Pulumi Kubernetes provider (secret). It points to the IP address of a
    control plane that is ready, so the provider needs a fixed `cluster_identifier`.
    """
    talosconfig: pulumi.Output[str]
    """Admin configuration for talosctl (secret)."""
    outputs: dict[str, Any]
    """
    The values to export as stack outputs, which the `oxide` command reads. Available once the
    cluster's `CiliumRelease` is declared.
    """
    join: JoinArgs
    """
    The value to pass as `join` to a `WorkerPool` in another stack. Available once the cluster's
    `CiliumRelease` is declared.
    """
    nodes: list[NodeInfo]
    """The control planes, in index order."""
    targets: list[hcloud.LoadBalancerTarget]
    """The targets of the API load balancer. Empty if the cluster has no load balancer."""
    endpoints: list[Endpoint]
    """Name and IP addresses of each control plane. They are known before the servers exist."""
    roster: Roster
    """
    The resource that lists the desired nodes. It drains and resets each node that is removed from
    the list.
    """
    gate: ApiGate
    """The resource that waits until the Kubernetes API is ready."""
    has_checked_address: pulumi.Output[bool] | None
    """
    Whether this run has confirmed that `provider_kubeconfig` points to a control plane whose API
    server is ready. None if the cluster has only one control plane.
    """
    kubernetes_version: pulumi.Input[str]
    """
    The Kubernetes version that new servers get. It is the version that the API servers run before
    this update.
    """

    @without_stack_traces
    def __init__(
        self,
        name: str,
        args: ControlPlaneSpec = NO_ARGS,
        opts: pulumi.ResourceOptions | None = None,
        *,
        protect: bool = False,
        after: Sequence[pulumi.Resource] = (),
        **keywords: Unpack[_Keywords],
    ) -> None:
        """
        Args:
            protect: Whether Pulumi rejects the deletion of the first node's primary IP. The setting
                `deletion_protection` also enables this protection.
            after: Resources that are created before the first server, and deleted after the last
                server.
        """
        spec = given_arguments(f"ControlPlane {name}", args, keywords, standalone_key="cluster")
        self._is_protected = protect
        self._after = list(after)
        self.pools: list[Part] = []
        # The program can declare a Kubernetes provider before the cluster is complete.
        self.provider_guard.watch()
        is_protected = spec.get("deletion_protection") is not False
        opts = with_own_provider(name, opts, protected=is_protected, form="composed")
        super().__init__(name, opts, spec)

    @property
    def kubernetes_options(self) -> pulumi.ResourceOptions:
        """
        Resource options for your own Kubernetes objects and Helm charts. Available once the
        cluster's `CiliumRelease` is declared.
        """
        if self._applications is None:
            raise pulumi.RunError(
                f"{self.title}: `kubernetes_options` is not available yet; read it after you "
                'declare CiliumRelease("cilium", control_plane=<the ControlPlane>)'
            )
        return self._applications.options()

    def offer(self, applications: Applications) -> None:
        """Make `kubernetes_options` available. For Oxide's internal use."""
        self._applications = applications

    @cached_property
    def provider_guard(self) -> ProviderGuard:
        return ProviderGuard()

    def declare(
        self,
        plan: PlannedControlPlanes,
        rollout: ChangeInputs,
        configs: pulumi.Output[Sequence[pulumi.Resource]],
        *,
        after: Sequence[pulumi.Resource],
        upgrade_held: str,
        empty_pools: Sequence[str] | None,
    ) -> None:
        """
        Declare the primary IPs, servers, etcd bootstrap and kubeconfig. For Oxide's internal use.

        Args:
            configs: The `NodeConfig` resources, which `Roster` waits for.
            upgrade_held: The name of the setting that pauses the Kubernetes upgrade, or "" if the
                upgrade is not paused.
        """
        config = plan.config
        workers = [*planned_workers(config.cluster_name, pool) for pool in config.pools]
        all_nodes = [*plan.nodes, *workers]
        servers = self._server_pool(plan)
        is_protected = config.deletion_protection or self._is_protected
        primary_ips = _primary_ips(servers, plan.nodes, is_protected, config.unused_addresses)
        self._declare_endpoints(plan, primary_ips)
        self._declare_running_version(plan.shared, upgrade_held, [*self._after, *after])
        talosconfig = cast_input(self.talosconfig)
        rollout = replace(rollout, control_planes=self.endpoints, talosconfig=talosconfig)
        self._declare_roster(plan, all_nodes, rollout, configs, empty_pools)
        self._declare_servers(plan, servers, primary_ips)
        bootstrap = self._declare_bootstrap(plan)
        self._declare_targets(plan, bootstrap)
        self._declare_access(plan, bootstrap, [node.name for node in all_nodes])
        self.rollout = replace(rollout, kubeconfig=cast_input(self.current_kubeconfig))
        self.register_outputs(
            {
                "endpoint": self.endpoint,
                "kubeconfig": self.kubeconfig,
                "provider_kubeconfig": self.provider_kubeconfig,
                "talosconfig": self.talosconfig,
            }
        )

    @property
    def _scope(self) -> Scope:
        return Scope(self, f"{self.pulumi_resource_name}-")

    @property
    def _nodes_by_name(self) -> dict[str, NodeInfo]:
        return {cast_input(node["name"]): node for node in self.nodes}

    def _server_pool(self, plan: PlannedControlPlanes) -> ServerPool:
        config = plan.config
        public = config.network.public_control_planes
        return ServerPool(
            parent=self,
            cluster=plan.shared,
            server_type=config.control_plane_server_type,
            fallback_types=config.control_plane_fallback_types,
            image=image_for(plan.images, config.control_plane_server_type, self),
            subnet_id=plan.subnet_id,
            firewall_ids=plan.firewall_ids,
            public=public,
            ipv6=config.network.ipv6,
            rdns=config.network.rdns if public else None,
        )

    def _declare_endpoints(
        self, plan: PlannedControlPlanes, primary_ips: Sequence[hcloud.PrimaryIp | None]
    ) -> None:
        addresses = plan.shared["control_plane_addresses"]
        self.endpoints = [
            Endpoint(
                name=node.name,
                private_address=address,
                has_private_access=plan.config.has_private_access,
                public_address=cast_input(
                    ip.ip_address if ip else pulumi.Output.from_input(address)
                ),
            )
            for node, address, ip in zip(plan.nodes, addresses, primary_ips, strict=True)
        ]
        self.talosconfig = talosconfig(
            cluster_name=plan.config.cluster_name,
            client_configuration=plan.client_configuration,
            endpoints=[endpoint.address for endpoint in self.endpoints],
            parent=self,
        )

    def _declare_running_version(
        self, cluster: ClusterArgs, paused_by: str, after: list[pulumi.Resource]
    ) -> None:
        props = RunningKubernetesProps(
            cluster_name=cluster["name"],
            control_planes=self.endpoints,
            talosconfig=cast_input(self.talosconfig),
            version=cast_input(cluster["kubernetes_version"]),
            held=paused_by,
        )
        name = self._scope.name("running-kubernetes")
        self._running = RunningKubernetes(name, props, self.child_options(depends_on=after))
        self.kubernetes_version = self._running.for_new_servers

    def _declare_roster(
        self,
        plan: PlannedControlPlanes,
        nodes: Sequence[PlannedNode],
        rollout: ChangeInputs,
        configs: pulumi.Output[Sequence[pulumi.Resource]],
        empty_pools: Sequence[str] | None,
    ) -> None:
        pools = [pool.name for pool in plan.config.autoscaled_pools]
        props = RosterProps(
            **vars(rollout),
            nodes=nodes,
            autoscaled_pools=pools,
            pool_taints=pool_taints(plan.config.pools),
            empty_pools=empty_pools,
        )

        async def prerequisites(declared: Sequence[pulumi.Resource]) -> list[pulumi.Resource]:
            resources = [self._running, *declared]
            for resource in resources:
                await resource.urn.future()
            # The error of a late pool does not end the run if a thread or a task swallows it.
            if self.order_error:
                raise self.order_error
            return resources

        options = self.child_options(depends_on=configs.apply(prerequisites))
        self.roster = Roster(self._scope.name("roster"), props, options)

    def _declare_servers(
        self,
        plan: PlannedControlPlanes,
        servers: ServerPool,
        primary_ips: Sequence[hcloud.PrimaryIp | None],
    ) -> None:
        cluster: ClusterArgs = {**plan.shared, "kubernetes_version": self.kubernetes_version}
        after_roster = pulumi.ResourceOptions(depends_on=[self.roster])
        servers = servers.with_types(plan.nodes, after_roster)
        patches = control_plane_patches(plan)
        self.nodes = []
        for node, endpoint, primary_ip in zip(plan.nodes, self.endpoints, primary_ips, strict=True):
            facts = NodeFacts(name=node.name, pool=node.pool, public=primary_ip is not None)
            config = machine_configuration("controlplane", cluster, facts, patches, self)
            with_address = replace(node, private_address=endpoint.private_address)
            self.nodes.append(declare_node(servers, with_address, config, after_roster, primary_ip))

    def _declare_bootstrap(self, plan: PlannedControlPlanes) -> Bootstrap:
        nodes = self._nodes_by_name
        server_ids = {name: cast_input(node["server"].id) for name, node in nodes.items()}
        drifts = pulumi.Output.all(**{name: node["lacks"] for name, node in nodes.items()})
        detached_nodes = drifts.apply(
            lambda drift: [name for name in drift if drift[name].subnet_id]
        )
        props = BootstrapProps(
            cluster_name=plan.config.cluster_name,
            talosconfig=cast_input(self.talosconfig),
            control_planes=[
                BootstrapNode(**without_dependencies(vars(node)), server_id=server_ids[node.name])
                for node in self.endpoints
            ],
            server_of=server_ids,
            way_to={
                node.name: Addresses(
                    private_address=node.private_address,
                    public_address=node.public_address,
                    has_private_access=node.has_private_access,
                )
                for node in self.endpoints
            },
            subnet_id=cast_input(plan.subnet_id),
            outside=cast_input(detached_nodes),
            restore_from=cast_input(plan.etcd_snapshot),
            moved_from=plan.config.backup.moved_from or None,
        )
        options = self._scope.options(depends_on=[node["server"] for node in self.nodes])
        return Bootstrap(self._scope.name("bootstrap"), props, options)

    def _declare_targets(self, plan: PlannedControlPlanes, bootstrap: Bootstrap) -> None:
        """
        Declare one load balancer target for each control plane, so that a server can be taken out
        of the load balancer before it restarts.
        """
        balancer = plan.balancer
        self.targets = [
            hcloud.LoadBalancerTarget(
                self._scope.name(f"{index}-target"),
                type="server",
                load_balancer_id=balancer.load_balancer_id,
                server_id=node["server"].id.apply(int),
                use_private_ip=True,
                opts=self._scope.options(depends_on=waits_for([bootstrap])),
            )
            for index, node in enumerate(self.nodes, start=1)
            if balancer
        ]

    def _declare_access(
        self, plan: PlannedControlPlanes, bootstrap: Bootstrap, node_names: Sequence[str]
    ) -> None:
        access = ApiAccess(
            plan,
            self.endpoints,
            bootstrap,
            talosconfig=self.talosconfig,
            node_names=node_names,
            scope=self._scope,
        )
        self.gate = access.gate
        self.has_checked_address = access.has_checked_address
        name = plan.config.cluster_name
        cluster = GuardedCluster(name=name, kubeconfig=access.kubeconfig, gate=access.gate)
        self.provider_guard.guard(cluster)
        for_program = partial(self.provider_guard.for_program, self, cluster)
        known = partial(known_in_preview, self, gate=access.gate)
        self.applications_kubeconfig = known("provider_kubeconfig", access.provider_kubeconfig)
        self.kubeconfig = for_program("kubeconfig", known("kubeconfig", access.kubeconfig))
        self.provider_kubeconfig = for_program("provider_kubeconfig", self.applications_kubeconfig)
        # Oxide's own resources get the kubeconfig that is never held back.
        self.current_kubeconfig = access.provider_kubeconfig
        self.endpoint = access.endpoint


def _primary_ips(
    servers: ServerPool,
    planned: Sequence[PlannedNode],
    protect: bool,
    unassigned_locations: Mapping[str, str],
) -> list[hcloud.PrimaryIp | None]:
    """
    Declare a primary IP for each control plane. The entries are None if the servers are private.

    `unassigned_locations` has the location of each unassigned IP, by node name. If that differs
    from the node's, the IP is replaced with one in the node's location.
    """
    return [
        servers.primary_ip(
            node,
            protect=protect and node.index == 1,
            moves=unassigned_locations.get(node.name, node.location) != node.location,
        )
        if servers.public
        else None
        for node in planned
    ]
