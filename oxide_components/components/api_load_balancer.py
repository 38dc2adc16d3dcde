"""The load balancer of the Kubernetes API, for clients outside the nodes."""

from collections.abc import Sequence
from typing import NotRequired, TypedDict

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.engine.argument_keys import key_problems
from oxide_components.engine.component import (
    child_options,
    unknown_if_skipped,
    with_run_error,
    without_skipped,
)
from oxide_components.errors import refuse
from oxide_components.facts import naming
from oxide_components.facts.ports import KUBERNETES_API_PORT


class ApiLoadBalancerArgs(TypedDict):
    """What the load balancer is made of."""

    cluster_name: str
    """Name of the cluster; prefix of the load balancer's name."""
    location: pulumi.Input[str]
    """Hetzner location, in the network's zone."""
    subnet_id: pulumi.Input[str]
    """Id of the control planes' subnet."""
    private_address: str
    """Fixed address in that subnet."""
    public: bool
    """Whether it also serves its public addresses, which no Hetzner firewall can protect."""
    type: NotRequired[str]
    """Hetzner load balancer type. Default: lb11, the smallest, with room for 25 targets."""


class LoadBalancerAccess(TypedDict):
    """What control planes need to know of their load balancer."""

    load_balancer_id: pulumi.Input[int]
    """Id of the load balancer."""
    private_address: str
    """Its address in the cluster's network."""
    public_addresses: pulumi.Input[Sequence[str]]
    """Its public addresses, IPv4 first; empty where it is private."""


class ApiLoadBalancer(pulumi.ComponentResource):
    """
    A load balancer in front of the control planes' Kubernetes API; `ControlPlane` adds them as its targets.

    Nodes do without it: they reach the control planes directly. So it can come and go on a running cluster, and its outage
    touches no node.
    """

    load_balancer_id: pulumi.Output[int]
    """Id of the load balancer. Known once it is in the network and serves."""
    load_balancer_name: str
    """Name of the load balancer."""
    private_address: str
    """Its address in the cluster's network."""
    public_addresses: pulumi.Output[list[str]]
    """Its public addresses, IPv4 first; empty where it is private."""

    def __init__(
        self, name: str, args: ApiLoadBalancerArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        with_run_error(refuse)(f"ApiLoadBalancer {name}", key_problems(args, ApiLoadBalancerArgs))
        super().__init__(naming.TYPE_API_LOAD_BALANCER, name, {}, opts)
        self.load_balancer_name = naming.api_load_balancer_name(args["cluster_name"])
        self.private_address = args["private_address"]
        balancer = hcloud.LoadBalancer(
            name,
            name=self.load_balancer_name,
            load_balancer_type=args.get("type", "lb11"),
            location=args["location"],
            algorithm=hcloud.LoadBalancerAlgorithmArgs(type="least_connections"),
            labels=naming.labels(args["cluster_name"], role=naming.ROLE_CONTROL_PLANE),
            # It cannot move, and another of its name cannot be made beside it.
            opts=child_options(self, opts, ignore_changes=["location", "delete_protection"]),
        )
        attached = hcloud.LoadBalancerNetwork(
            f"{name}-network",
            load_balancer_id=balancer.id.apply(int),
            subnet_id=args["subnet_id"],
            ip=args["private_address"],
            enable_public_interface=args["public"],
            opts=child_options(self, opts),
        )
        service = hcloud.LoadBalancerService(
            f"{name}-service",
            load_balancer_id=balancer.id,
            protocol="tcp",
            listen_port=KUBERNETES_API_PORT,
            destination_port=KUBERNETES_API_PORT,
            health_check=hcloud.LoadBalancerServiceHealthCheckArgs(
                protocol="http",
                port=KUBERNETES_API_PORT,
                # A control plane that has died gets no new connection after 8 seconds at most.
                interval=3,
                timeout=2,
                retries=2,
                http=hcloud.LoadBalancerServiceHealthCheckHttpArgs(
                    path="/version",
                    tls=True,
                    # Strangers are turned away, unless a patch lets them in. Only an API server that works does either.
                    status_codes=["200", "401"],
                ),
            ),
            # Until then its public interface may be open.
            opts=child_options(self, opts, depends_on=[attached]),
        )
        unknown_if_skipped(service, "load_balancer_id")
        # Of the part that is made last, so that targets depend on that alone.
        self.load_balancer_id = service.load_balancer_id.apply(int)
        addresses = [balancer.ipv4, balancer.ipv6] if args["public"] else []
        self.public_addresses = pulumi.Output.from_input(without_skipped(addresses))
        self.register_outputs(
            {"load_balancer_id": self.load_balancer_id, "public_addresses": self.public_addresses}
        )

    @property
    def access(self) -> LoadBalancerAccess:
        """What `ControlPlane` takes."""
        return LoadBalancerAccess(
            load_balancer_id=self.load_balancer_id,
            private_address=self.private_address,
            public_addresses=self.public_addresses,
        )
