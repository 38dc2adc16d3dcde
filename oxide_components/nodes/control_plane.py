"""The control plane: its servers, the bootstrap of the cluster, and access to it."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

import pulumi
import pulumi_hcloud as hcloud
import pulumiverse_talos as talos

from oxide_components.engine.component import child_options, secret_after, with_run_error
from oxide_components.engine.dependencies import fact, waits_for
from oxide_components.engine.properties import later, typed, written
from oxide_components.engine.resource import with_own_provider
from oxide_components.facts import naming
from oxide_components.facts.nodes import Endpoint, PlannedNode
from oxide_components.hetzner.load_balancer import load_balancer_target
from oxide_components.hetzner.server import ServerPool
from oxide_components.kubernetes.api_gate import ApiGate, ApiGateProps
from oxide_components.kubernetes.kubeconfig import server_url
from oxide_components.talos.machine_config import NodeFacts
from oxide_components.talos.provider_functions import talosconfig

from .api_hosts import balancer_address, certificate_patches, first_host, kubeconfig
from .bootstrap import Bootstrap
from .bootstrap_refusals import BootstrapNode, BootstrapProps, Way
from .cluster_args import declare_node, machine_configuration
from .control_plane_args import ControlPlaneArgs, refuse_wrong
from .node_info import NodeInfo
from .removal import DRAIN_TIMEOUT
from .roster import Roster, RosterProps


class ControlPlane(pulumi.ComponentResource):
    """
    Control planes with fixed addresses, bootstrapped once, and the credentials of the finished cluster.

    A changed version, patch or server type never replaces a server.
    """

    endpoint: pulumi.Output[str]
    """URL of the Kubernetes API for people."""
    nodes: list[NodeInfo]
    """The control planes, in index order."""
    targets: list[hcloud.LoadBalancerTarget]
    """The control planes as targets of the load balancer; empty without one."""
    endpoints: list[Endpoint]
    """The control planes as ways into the cluster. Known before their servers are."""
    ways_in: list[Mapping[str, pulumi.Input[str]]]
    """The same for other programs: name, private_address and public_address of each."""
    roster: Roster
    """The nodes of the whole cluster. Worker pools have to depend on it."""
    gate: ApiGate
    """The first resource that needs the Kubernetes API."""
    kubeconfig: pulumi.Output[str]
    """Kubeconfig of an administrator, with one context per control plane (secret). Known once the API serves."""
    provider_kubeconfig: pulumi.Output[str]
    """The same with addresses only (secret): providers and gates must not wait for a DNS record."""
    talosconfig: pulumi.Output[str]
    """Configuration of talosctl (secret)."""

    def __init__(
        self,
        name: str,
        args: ControlPlaneArgs,
        opts: pulumi.ResourceOptions | None = None,
        *,
        protect: bool = False,
        after: Sequence[pulumi.Resource] = (),
    ) -> None:
        """
        Declare the control plane.

        Args:
            after: What has to be there before the first server of the cluster, and stays until the last one is gone.
        """
        with_run_error(refuse_wrong)(name, args)
        opts = with_own_provider(name, opts)
        super().__init__(naming.TYPE_CONTROL_PLANE, name, {}, opts)
        cluster, balancer = args["cluster"], args.get("load_balancer")
        addresses, public = cluster["control_plane_addresses"], args.get("public", True)
        planned = [
            PlannedNode(
                name=naming.server_name(cluster["name"], naming.CONTROL_PLANE_POOL, index),
                role=naming.ROLE_CONTROL_PLANE,
                pool=naming.CONTROL_PLANE_POOL,
                index=index,
                location=later(naming.in_turn(args.get("locations") or [args["location"]], index)),
            )
            for index in range(1, len(addresses) + 1)
        ]
        names = [node.name for node in planned]
        servers = ServerPool(
            name=name,
            parent=self,
            opts=opts,
            cluster=cluster["name"],
            uid=cluster.get("uid"),
            server_type=args["server_type"],
            image=args["image_id"],
            subnet_id=args["subnet_id"],
            firewall_ids=args["firewall_ids"],
            public=bool(public),
            ipv6=args.get("ipv6", True),
            rdns=args.get("rdns") if public else None,
        )
        primary_ips = [
            servers.primary_ip(node, protect=protect and node.index == 1) if public else None
            for node in planned
        ]
        reached_at = [
            pulumi.Output.from_input(private) if primary_ip is None else primary_ip.ip_address
            for primary_ip, private in zip(primary_ips, addresses, strict=True)
        ]
        self.talosconfig = talosconfig(
            cluster_name=cluster["name"],
            client_configuration=args["client_configuration"],
            endpoints=reached_at,
            nodes=addresses,
            parent=self,
        )
        self.endpoints = [
            Endpoint(name=server_name, private_address=private, public_address=later(reached))
            for server_name, private, reached in zip(names, addresses, reached_at, strict=True)
        ]
        self.ways_in = written(self.endpoints)
        workers = [typed(PlannedNode, worker) for worker in args.get("workers", ())]
        self.roster = Roster(
            f"{name}-roster",
            RosterProps(
                cluster_name=cluster["name"],
                nodes=[*planned, *workers],
                control_planes=self.endpoints,
                talosconfig=later(self.talosconfig),
                drain_timeout=args.get("drain_timeout", DRAIN_TIMEOUT),
                load_balancer=naming.api_load_balancer_name(cluster["name"]) if balancer else "",
                autoscaled_pools=args.get("autoscaled_pools", ()),
            ),
            child_options(self, opts, depends_on=list(after)),
        )
        ready = pulumi.ResourceOptions(depends_on=[self.roster])
        patches = [*certificate_patches(balancer), *args.get("config_patches", ())]
        self.nodes = []
        for node, address, primary_ip in zip(planned, addresses, primary_ips, strict=True):
            facts = NodeFacts(name=node.name, pool=node.pool, public=bool(public))
            config = machine_configuration("controlplane", cluster, facts, patches, self)
            fixed = replace(node, private_address=address)
            self.nodes.append(declare_node(servers, fixed, config, ready, primary_ip))
        made = dict(zip(names, self.nodes, strict=True))
        server_of = {one: later(node["server"].id) for one, node in made.items()}
        lacks = pulumi.Output.all(**{one: node["lacks"] for one, node in made.items()})
        bootstrap = Bootstrap(
            f"{name}-bootstrap",
            BootstrapProps(
                cluster_name=cluster["name"],
                talosconfig=later(self.talosconfig),
                control_planes=[
                    BootstrapNode(**fact(vars(way)), server_id=server_of[way.name])
                    for way in self.endpoints
                ],
                server_of=server_of,
                way_to={
                    one.name: Way(
                        private_address=one.private_address, public_address=one.public_address
                    )
                    for one in self.endpoints
                },
                subnet_id=later(args["subnet_id"]),
                outside=later(
                    lacks.apply(lambda found: [one for one in found if found[one].subnet_id])
                ),
                restore_from=args.get("restore_from"),
                moved_from=args.get("moved_from") or None,
            ),
            child_options(self, None, depends_on=[node["server"] for node in self.nodes]),
        )
        founded = pulumi.ResourceOptions(depends_on=waits_for([bootstrap]))
        self.targets = [
            load_balancer_target(
                f"{name}-{index}-target",
                balancer,
                node["server"],
                parent=self,
                parent_opts=founded,
            )
            for index, node in enumerate(self.nodes, start=1)
            if balancer
        ]
        raw = talos.cluster.Kubeconfig(
            f"{name}-kubeconfig",
            client_configuration=args["client_configuration"],
            node=self.nodes[0]["private_address"],
            endpoint=fact(self.nodes[0]["address"]),
            opts=child_options(self, None, depends_on=[bootstrap]),
        )
        hosts = dict(zip(names, reached_at, strict=True))
        by_address = kubeconfig(raw.kubeconfig_raw, cluster["name"], hosts)
        if balancer:
            balancer_name = naming.api_load_balancer_name(cluster["name"])
            hosts = {balancer_name: balancer_address(balancer), **hosts}
        first = first_host(reached_at[0], balancer, public=public)
        endpoint_host = pulumi.Output.from_input(cluster.get("api_hostname") or first)
        by_name = kubeconfig(raw.kubeconfig_raw, cluster["name"], hosts, endpoint_host)
        self.gate = ApiGate(
            f"{name}-api",
            ApiGateProps(
                cluster_name=cluster["name"],
                kubeconfig=later(by_address),
                # Only then the cluster may have nodes that it is not meant to have.
                nodes=[*names, *(worker.name for worker in workers)]
                if args.get("restore_from")
                else [],
                restore_from=args.get("restore_from"),
                addons=args.get("addons", ()),
            ),
            child_options(self, None, depends_on=[raw]),
        )
        self.provider_kubeconfig = secret_after([self.gate], by_address)
        self.kubeconfig = secret_after([self.gate], by_name)
        self.endpoint = endpoint_host.apply(server_url)
        self.register_outputs(
            {
                "endpoint": self.endpoint,
                "kubeconfig": self.kubeconfig,
                "provider_kubeconfig": self.provider_kubeconfig,
                "talosconfig": self.talosconfig,
            }
        )
