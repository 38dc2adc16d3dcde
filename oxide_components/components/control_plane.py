"""The control plane: its servers, the bootstrap of the cluster, and access to it."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Literal, NotRequired, TypedDict
from urllib.parse import urlsplit

import pulumi
import pulumi_hcloud as hcloud
import pulumiverse_talos as talos

from oxide_components.engine.component import (
    apply_all,
    child_options,
    secret_after,
    unknown_if_skipped,
    with_run_error,
)
from oxide_components.engine.dependencies import fact, waits_for
from oxide_components.engine.properties import dump, later, load
from oxide_components.engine.resource import with_own_provider
from oxide_components.errors import Problem, refuse
from oxide_components.facts import naming
from oxide_components.facts.nodes import Endpoint, PlannedNode
from oxide_components.hetzner.server import ServerPool
from oxide_components.kubernetes.kubeconfig import people_kubeconfig, server_url
from oxide_components.nodes.api_gate import ApiGate, ApiGateProps
from oxide_components.nodes.bootstrap import Bootstrap
from oxide_components.nodes.bootstrap_refusals import BootstrapNode, BootstrapProps, Way
from oxide_components.nodes.cluster_args import ClusterArgs, declare_node, machine_configuration
from oxide_components.nodes.cluster_node import DRAIN_TIMEOUT
from oxide_components.nodes.config_check import after_config_check
from oxide_components.nodes.node_info import NodeInfo, RosterNode
from oxide_components.nodes.roster import Roster, RosterProps
from oxide_components.nodes.running_kubernetes import RunningKubernetes, RunningKubernetesProps
from oxide_components.settings.checks.rules import parity_problems
from oxide_components.settings.schema.wait_conditions import WaitCondition
from oxide_components.talos.machine_config import NodeFacts, api_certificate_patch
from oxide_components.talos.provider_functions import ClientConfiguration, talosconfig

from .api_load_balancer import LoadBalancerAccess


class ControlPlaneArgs(TypedDict):
    """What the control plane is made of. Its size is the number of `cluster.control_plane_addresses`."""

    cluster: ClusterArgs
    """Facts of the cluster."""
    server_type: pulumi.Input[str]
    """Hetzner server type of new control planes."""
    location: pulumi.Input[str]
    """Hetzner location of the control planes."""
    image_id: pulumi.Input[str]
    """Id of the Talos snapshot that new servers boot from."""
    subnet_id: pulumi.Input[str]
    """Id of the subnet that holds the fixed addresses."""
    firewall_ids: Sequence[pulumi.Input[int]]
    """Firewalls that servers get when they are created."""
    client_configuration: pulumi.Input[ClientConfiguration]
    """Talos client credentials, as TalosSecrets returns them."""
    locations: NotRequired[Sequence[pulumi.Input[str]] | None]
    """Hetzner locations that control planes take in turn, all in the network's zone. Default: `location` for all."""
    fallback_server_types: NotRequired[Sequence[str]]
    """Server types that a new control plane takes, in this order, if `server_type` is sold out. Default: none."""
    public: NotRequired[bool]
    """Whether servers get public addresses; without, the operator reaches the private ones. Cannot change. Default: true."""
    ipv6: NotRequired[bool]
    """Whether new servers get a public IPv6 network beside the IPv4 address. Default: true."""
    rdns: NotRequired[str | None]
    """DNS name of public addresses, with {name} for the server's name. Default: Hetzner's."""
    load_balancer: NotRequired[LoadBalancerAccess | None]
    """Load balancer in front of the Kubernetes API, as `ApiLoadBalancer.access` gives it. Default: none."""
    config_patches: NotRequired[Sequence[str]]
    """Strategic merge patches for control planes only, as YAML. Default: none."""
    workers: NotRequired[Sequence[RosterNode | PlannedNode]]
    """The cluster's workers, so that those that are no longer wanted leave before their servers go. Default: none."""
    autoscaled_pools: NotRequired[Sequence[str]]
    """Names of pools whose nodes the cluster autoscaler makes. Default: none."""
    drain_timeout: NotRequired[int]
    """Seconds that the drain of one leaving node may take. Default: 600."""
    wait_for: NotRequired[Sequence[Mapping[str, Any]]]
    """Conditions that must hold before a removed node is drained, as `Cluster.join` has them. Default: none."""
    restore_from: NotRequired[str | None]
    """File of an etcd snapshot from which a cluster without data starts. Default: an empty etcd, once in its life."""
    moved_from: NotRequired[Sequence[str]]
    """Addresses of the control planes that this snapshot comes from. Nothing is restored while one of them runs. Default: none."""
    addons: NotRequired[Sequence[str]]
    """Add-ons of the cluster whose absence is refused while something needs them: cloudController, csi, csi.encryptedStorageClass. Default: none."""


def refuse_wrong(name: str, args: ControlPlaneArgs) -> None:
    """Refuses what would only show when it is needed."""
    cluster = args["cluster"]
    found = [*parity_problems("controlPlaneAddresses", len(cluster["control_plane_addresses"]))]
    if not args.get("public", True) and not cluster.get("network_gateway"):
        reason = "leaves nodes without a route, because cluster.network_gateway is not given"
        fix = "set it to the first address of the network, such as 10.0.0.1"
        found.append(Problem("public", "false", reason, fix))
    refuse(f"ControlPlane {name}", found)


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
    has_checked_address: pulumi.Output[bool] | None
    """Whether this run has found its current context ready. None with one control plane."""
    talosconfig: pulumi.Output[str]
    """Configuration of talosctl (secret)."""
    kubernetes_version: pulumi.Input[str]
    """Kubernetes version of new servers."""

    def __init__(
        self,
        name: str,
        args: ControlPlaneArgs,
        opts: pulumi.ResourceOptions | None = None,
        *,
        protect: bool = False,
        after: Sequence[pulumi.Resource] = (),
        before_roster: Sequence[pulumi.Input[pulumi.Resource]] = (),
        is_validated: bool = False,
        unused_addresses: Mapping[str, str] | None = None,
        upgrade_held: str | None = None,
    ) -> None:
        """
        Args:
            after: What has to be there before the first server, and stays until the last one is gone.
            before_roster: What else the roster waits for. It may use the endpoints and the configs.
            is_validated: Whether the caller has validated the machine configs, as `Cluster` does.
            unused_addresses: Locations of the primary IPs that have no server, by node. They can move.
            upgrade_held: From a caller that upgrades Kubernetes: the setting that holds the upgrade
                back, or an empty string. New servers then get the version that the cluster runs.
        """
        with_run_error(refuse_wrong)(name, args)
        opts = with_own_provider(name, opts)
        super().__init__(naming.TYPE_CONTROL_PLANE, name, {}, opts)
        cluster, balancer = args["cluster"], args.get("load_balancer")
        addresses, public = cluster["control_plane_addresses"], bool(args.get("public", True))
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
        if not is_validated:
            first_node = NodeFacts(name=planned[0].name, pool=planned[0].pool, public=public)
            own = args.get("config_patches", ())
            opts = after_config_check(self, opts, cluster, first_node, own)
        servers = ServerPool(
            name=name,
            parent=self,
            opts=opts,
            cluster=cluster["name"],
            uid=cluster.get("uid"),
            ssh_key_id=cluster.get("ssh_key_id"),
            spreads=cluster.get("placement_groups"),
            server_type=args["server_type"],
            fallback_types=args.get("fallback_server_types", ()),
            image=args["image_id"],
            subnet_id=args["subnet_id"],
            firewall_ids=args["firewall_ids"],
            public=public,
            ipv6=args.get("ipv6", True),
            rdns=args.get("rdns") if public else None,
        )
        unused = unused_addresses or {}
        primary_ips = [
            servers.primary_ip(
                node,
                protect=protect and node.index == 1,
                moves=node.name in unused and unused[node.name] != node.location,
            )
            if public
            else None
            for node in planned
        ]
        self.endpoints = [
            Endpoint(
                name=node.name,
                private_address=address,
                public_address=later(ip.ip_address if ip else pulumi.Output.from_input(address)),
            )
            for node, address, ip in zip(planned, addresses, primary_ips, strict=True)
        ]
        self.talosconfig = talosconfig(
            cluster_name=cluster["name"],
            client_configuration=args["client_configuration"],
            endpoints=[one.public_address for one in self.endpoints],
            nodes=addresses,
            parent=self,
        )
        self.ways_in = dump(self.endpoints)
        if upgrade_held is not None:
            props = RunningKubernetesProps(
                cluster_name=cluster["name"],
                control_planes=self.endpoints,
                talosconfig=later(self.talosconfig),
                version=later(cluster["kubernetes_version"]),
                held=upgrade_held,
            )
            options = child_options(self, opts, depends_on=list(after))
            running = RunningKubernetes(f"{name}-running-kubernetes", props, options)
            cluster = {**cluster, "kubernetes_version": running.for_new_servers}
            after = [running]
        self.kubernetes_version = cluster["kubernetes_version"]
        everyone = [*planned, *(load(PlannedNode, one) for one in args.get("workers", ()))]
        balancer_name = naming.api_load_balancer_name(cluster["name"]) if balancer else ""
        self.roster = Roster(
            f"{name}-roster",
            RosterProps(
                cluster_name=cluster["name"],
                nodes=everyone,
                control_planes=self.endpoints,
                talosconfig=later(self.talosconfig),
                drain_timeout=args.get("drain_timeout", DRAIN_TIMEOUT),
                wait_for=[load(WaitCondition, one) for one in args.get("wait_for", ())],
                load_balancer=balancer_name,
                autoscaled_pools=args.get("autoscaled_pools", ()),
            ),
            child_options(self, opts, depends_on=[*after, *before_roster]),
        )
        ready = pulumi.ResourceOptions(depends_on=[self.roster])
        servers = servers.with_types(planned, ready)
        patches = [*_certificate_patches(balancer), *args.get("config_patches", ())]
        self.nodes = []
        for node, address, primary_ip in zip(planned, addresses, primary_ips, strict=True):
            facts = NodeFacts(name=node.name, pool=node.pool, public=public)
            config = machine_configuration("controlplane", cluster, facts, patches, self)
            fixed = replace(node, private_address=address)
            self.nodes.append(declare_node(servers, fixed, config, ready, primary_ip))
        bootstrap = self._bootstrap(name, args)
        founded = pulumi.ResourceOptions(depends_on=waits_for([bootstrap]))
        # One target per server and no label selector, so that each can leave by itself before it goes down.
        self.targets = [
            hcloud.LoadBalancerTarget(
                f"{name}-{index}-target",
                type="server",
                load_balancer_id=balancer["load_balancer_id"],
                server_id=node["server"].id.apply(int),
                use_private_ip=True,
                opts=child_options(self, founded),
            )
            for index, node in enumerate(self.nodes, start=1)
            if balancer
        ]
        # A preview treats the missing output as unknown, for which `future` returns None.
        contact: pulumi.Output[Any] = pulumi.Output.from_input(bootstrap.contact.future())
        by_node = {one.name: node for one, node in zip(planned, self.nodes, strict=True)}

        def of_contact(key: Literal["private_address", "address"]) -> pulumi.Output[str]:
            return fact(apply_all(lambda name: by_node.get(name, self.nodes[0])[key], contact))

        raw = talos.cluster.Kubeconfig(
            f"{name}-kubeconfig",
            client_configuration=args["client_configuration"],
            node=of_contact("private_address"),
            endpoint=of_contact("address"),
            opts=child_options(self, None, depends_on=[bootstrap]),
        )
        unknown_if_skipped(raw, "kubeconfig_raw")
        direct = {name: node["address"] for name, node in by_node.items()}
        by_address, hosts = _kubeconfig(raw, cluster["name"], direct), direct
        first = self.nodes[0]["address"]
        if balancer:
            inside = balancer["private_address"]
            hosts = {balancer_name: _public_address(balancer, otherwise=inside), **hosts}
            # People reach it first, unless it is only in a network that they are not in.
            first = _public_address(balancer, otherwise=first if public else inside)
        endpoint_host = pulumi.Output.from_input(cluster.get("api_hostname") or first)
        by_name = _kubeconfig(raw, cluster["name"], hosts, endpoint_host)
        self.gate = ApiGate(
            f"{name}-api",
            ApiGateProps(
                cluster_name=cluster["name"],
                kubeconfig=later(by_address),
                # Only then the cluster may have nodes that it is not meant to have.
                nodes=[node.name for node in everyone] if args.get("restore_from") else [],
                restore_from=args.get("restore_from"),
                addons=args.get("addons", ()),
                control_plane=self.endpoints[0],
                talosconfig=later(self.talosconfig),
                can_fail_over=len(planned) > 1,
            ),
            child_options(self, None, depends_on=[raw]),
        )
        self.has_checked_address = None
        if len(planned) > 1:
            serving = self.gate.serving.apply(lambda url: urlsplit(url or "").hostname or "")
            by_address = _kubeconfig(raw, cluster["name"], direct, serving)
            self.has_checked_address = serving.apply(bool)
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

    def _bootstrap(self, name: str, args: ControlPlaneArgs) -> Bootstrap:
        made = {one.name: node for one, node in zip(self.endpoints, self.nodes, strict=True)}
        server_of = {one: later(node["server"].id) for one, node in made.items()}
        lacks = pulumi.Output.all(**{one: node["lacks"] for one, node in made.items()})
        outside = lacks.apply(lambda found: [one for one in found if found[one].subnet_id])
        props = BootstrapProps(
            cluster_name=args["cluster"]["name"],
            talosconfig=later(self.talosconfig),
            control_planes=[
                BootstrapNode(**fact(vars(one)), server_id=server_of[one.name])
                for one in self.endpoints
            ],
            server_of=server_of,
            way_to={
                one.name: Way(
                    private_address=one.private_address, public_address=one.public_address
                )
                for one in self.endpoints
            },
            subnet_id=later(args["subnet_id"]),
            outside=later(outside),
            restore_from=args.get("restore_from"),
            moved_from=args.get("moved_from") or None,
        )
        opts = child_options(self, None, depends_on=[node["server"] for node in self.nodes])
        return Bootstrap(f"{name}-bootstrap", props, opts)


def _certificate_patches(balancer: LoadBalancerAccess | None) -> list[pulumi.Input[str]]:
    """Adds the load balancer's addresses to the API's certificate, where there is one."""
    if balancer is None:
        return []
    private, public = balancer["private_address"], balancer["public_addresses"]
    return [apply_all(lambda found: api_certificate_patch([private, *found]), public)]


def _public_address(
    balancer: LoadBalancerAccess, otherwise: pulumi.Input[str]
) -> pulumi.Output[str]:
    found = balancer["public_addresses"]
    return apply_all(lambda public, other: public[0] if public else other, found, otherwise)


def _kubeconfig(
    raw: talos.cluster.Kubeconfig,
    cluster_name: str,
    hosts: Mapping[str, pulumi.Output[str]],
    first: pulumi.Output[str] | None = None,
) -> pulumi.Output[str]:
    """Kubeconfig with a context for each of these addresses by name (secret); the current one uses `first`, or the first of them."""

    def rewritten(values: Sequence[Any]) -> str:
        text, host, addresses = values
        return with_run_error(people_kubeconfig)(text, cluster_name, list(addresses.items()), host)

    return pulumi.Output.secret(
        pulumi.Output.all(raw.kubeconfig_raw, first, hosts).apply(rewritten)
    )
