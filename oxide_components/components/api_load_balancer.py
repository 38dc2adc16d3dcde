"""The `ApiLoadBalancer` component, which serves the Kubernetes API to external clients."""

from collections.abc import Sequence
from typing import NotRequired, TypedDict

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.common.facts import naming
from oxide_components.common.facts.ports import KUBERNETES_API_PORT
from oxide_components.engine.argument_keys import key_problems
from oxide_components.engine.component import (
    child_options,
    unknown_if_skipped,
    with_run_error,
    without_skipped,
)
from oxide_components.engine.options import warn_of_ignored_options
from oxide_components.engine.stack_traces import without_stack_traces
from oxide_components.errors import refuse

from .guards.moved import refuse_if_moved


class ApiLoadBalancerArgs(TypedDict):
    """The arguments of `ApiLoadBalancer`."""

    cluster_name: str
    """Name of the cluster; prefix of the load balancer's name."""
    location: pulumi.Input[str]
    """Hetzner location, in the network's zone."""
    subnet_id: pulumi.Input[str]
    """ID of the control planes' subnet."""
    private_address: str
    """Static IP address of the load balancer in the control planes' subnet."""
    public: bool
    """Whether to enable the public interface, which Hetzner firewalls cannot protect."""
    type: NotRequired[str]
    """Hetzner load balancer type. Default: lb11, the smallest, with room for 25 targets."""


class LoadBalancerAccess(TypedDict):
    """The ID and IP addresses of the API load balancer, as input for `ControlPlane`."""

    load_balancer_id: pulumi.Input[int]
    """ID of the load balancer."""
    private_address: str
    """IP address of the load balancer in the cluster's network."""
    public_addresses: pulumi.Input[Sequence[str]]
    """Public IP addresses of the load balancer, IPv4 first. Empty if it is private."""


class ApiLoadBalancer(pulumi.ComponentResource):
    """
    A Hetzner load balancer for the Kubernetes API. `ControlPlane` adds the targets.

    Nodes do not use it: they reach the control planes directly. You can add it to or remove it from
    a running cluster, and its outage does not affect the nodes.
    """

    load_balancer_id: pulumi.Output[int]
    """ID of the load balancer. It resolves once the network attachment and the service exist."""
    load_balancer_name: str
    """Name of the load balancer."""
    private_address: str
    """IP address of the load balancer in the cluster's network."""
    public_addresses: pulumi.Output[list[str]]
    """Public IP addresses of the load balancer, IPv4 first. Empty if it is private."""

    @without_stack_traces
    def __init__(
        self, name: str, args: ApiLoadBalancerArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        with_run_error(refuse)(f"ApiLoadBalancer {name}", key_problems(args, ApiLoadBalancerArgs))
        super().__init__(naming.TYPE_API_LOAD_BALANCER, name, {}, opts)
        warn_of_ignored_options(self, opts)
        self.load_balancer_name = naming.api_load_balancer_name(args["cluster_name"])
        self.private_address = args["private_address"]
        balancer = hcloud.LoadBalancer(
            name,
            name=self.load_balancer_name,
            load_balancer_type=args.get("type", "lb11"),
            location=args["location"],
            algorithm=hcloud.LoadBalancerAlgorithmArgs(type="least_connections"),
            labels=naming.labels(args["cluster_name"], role=naming.ROLE_CONTROL_PLANE),
            # Ignore a new location. It would replace the load balancer, and Pulumi cannot create
            # the replacement while the old load balancer has the same name.
            opts=child_options(self, opts, ignore_changes=["location", "delete_protection"]),
        )
        refuse_if_moved(self, balancer, self.load_balancer_name)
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
                # A failed control plane gets no new connections after at most 8 seconds.
                interval=3,
                timeout=2,
                retries=2,
                http=hcloud.LoadBalancerServiceHealthCheckHttpArgs(
                    path="/version",
                    tls=True,
                    # A working API server returns 401, or 200 if a patch enables anonymous access.
                    status_codes=["200", "401"],
                ),
            ),
            # Wait for the attachment, which disables the public interface of a private load
            # balancer.
            opts=child_options(self, opts, depends_on=[attached]),
        )
        unknown_if_skipped(service, "load_balancer_id")
        # Take the ID from the service, which is created last. A target that uses the ID then waits
        # for the whole load balancer through a single dependency.
        self.load_balancer_id = service.load_balancer_id.apply(int)
        addresses = [balancer.ipv4, balancer.ipv6] if args["public"] else []
        self.public_addresses = pulumi.Output.from_input(without_skipped(addresses))
        self.register_outputs(
            {"load_balancer_id": self.load_balancer_id, "public_addresses": self.public_addresses}
        )

    @property
    def access(self) -> LoadBalancerAccess:
        """The load balancer's ID and IP addresses, as input for `ControlPlane`."""
        return LoadBalancerAccess(
            load_balancer_id=self.load_balancer_id,
            private_address=self.private_address,
            public_addresses=self.public_addresses,
        )
