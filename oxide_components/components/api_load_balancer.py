"""The `ApiLoadBalancer` component, which serves the Kubernetes API to external clients."""

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.common.facts import naming
from oxide_components.common.facts.ports import KUBERNETES_API_PORT
from oxide_components.engine.component import child_options, unknown_if_skipped, without_skipped
from oxide_components.settings.checks.exposure import PUBLIC
from oxide_components.settings.cluster_config import ClusterConfig

from .guards.moved import refuse_if_moved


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

    def __init__(
        self,
        name: str,
        config: ClusterConfig,
        subnet_id: pulumi.Input[str],
        opts: pulumi.ResourceOptions,
    ) -> None:
        super().__init__(naming.TYPE_API_LOAD_BALANCER, name, {}, opts)
        self.load_balancer_name = naming.api_load_balancer_name(config.cluster_name)
        self.private_address = str(config.address_plan.load_balancer_address)
        is_public = config.api.load_balancer == PUBLIC
        balancer = hcloud.LoadBalancer(
            name,
            name=self.load_balancer_name,
            load_balancer_type=config.api.load_balancer_type,
            location=config.location,
            algorithm=hcloud.LoadBalancerAlgorithmArgs(type="least_connections"),
            labels=naming.labels(config.cluster_name, role=naming.ROLE_CONTROL_PLANE),
            # Ignore a new location. It would replace the load balancer, and Pulumi cannot create
            # the replacement while the old load balancer has the same name.
            opts=child_options(self, opts, ignore_changes=["location", "delete_protection"]),
        )
        refuse_if_moved(self, balancer, self.load_balancer_name)
        attached = hcloud.LoadBalancerNetwork(
            f"{name}-network",
            load_balancer_id=balancer.id.apply(int),
            subnet_id=subnet_id,
            ip=self.private_address,
            enable_public_interface=is_public,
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
        addresses = [balancer.ipv4, balancer.ipv6] if is_public else []
        self.public_addresses = pulumi.Output.from_input(without_skipped(addresses))
        self.register_outputs(
            {"load_balancer_id": self.load_balancer_id, "public_addresses": self.public_addresses}
        )
