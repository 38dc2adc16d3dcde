"""The private network of a cluster."""

from typing import NotRequired, TypedDict

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.engine.component import child_options
from oxide_components.facts import naming


class NetworkArgs(TypedDict):
    """Ranges of the network. None of them can change later."""

    cluster_name: str
    """Name of the cluster; also the network's name."""
    cidr: str
    """Range of the whole network."""
    control_subnet_cidr: str
    """Subnet whose addresses are fixed: control planes and the API load balancer."""
    worker_subnet_cidr: str
    """Subnet whose addresses Hetzner assigns."""
    network_zone: str
    """Hetzner network zone, for example eu-central."""
    network_id: NotRequired[int | None]
    """Id of an existing network, whose range `cidr` is; subnets are made in it and it stays. Default: a network is made."""
    nat_gateway: NotRequired[str | None]
    """Private address that gets the network's default route, for nodes without public addresses. Default: no route."""


class Network(pulumi.ComponentResource):
    """A Hetzner network with two subnets, so that fixed and assigned addresses never meet."""

    network_id: pulumi.Output[int]
    """Id of the network."""
    control_subnet_id: pulumi.Output[str]
    """Id of the control planes' subnet."""
    worker_subnet_id: pulumi.Output[str]
    """Id of the workers' subnet."""
    last: pulumi.Resource
    """The part that is made last: what depends on it depends on the whole network."""

    def __init__(
        self,
        name: str,
        args: NetworkArgs,
        opts: pulumi.ResourceOptions | None = None,
        *,
        protect: bool = False,
    ) -> None:
        super().__init__(naming.TYPE_NETWORK, name, {}, opts)
        network = None
        if existing := args.get("network_id"):
            self.network_id = pulumi.Output.from_input(existing)
        else:
            network = hcloud.Network(
                name,
                name=args["cluster_name"],
                ip_range=args["cidr"],
                labels=naming.labels(args["cluster_name"]),
                # After a refresh, the provider would disable what a user has enabled at Hetzner.
                opts=child_options(
                    self,
                    opts,
                    protect=protect,
                    ignore_changes=["delete_protection", "expose_routes_to_vswitch"],
                ),
            )
            self.network_id = network.id.apply(int)
        # Hetzner changes a network one thing at a time, and who is refused waits longer and longer.
        before: list[pulumi.Resource] = []
        if nat_gateway := args.get("nat_gateway"):
            route = hcloud.NetworkRoute(
                f"{name}-nat",
                network_id=self.network_id,
                destination="0.0.0.0/0",
                gateway=nat_gateway,
                # Hetzner deletes a network with its routes and subnets at once.
                opts=child_options(self, opts, deleted_with=network),
            )
            before = [route]

        def subnet(role: str, ip_range: str, after: list[pulumi.Resource]) -> hcloud.NetworkSubnet:
            return hcloud.NetworkSubnet(
                f"{name}-{role}",
                network_id=self.network_id,
                type="cloud",
                ip_range=ip_range,
                network_zone=args["network_zone"],
                opts=child_options(self, opts, depends_on=after, deleted_with=network),
            )

        control = subnet("control", args["control_subnet_cidr"], before)
        worker = subnet("worker", args["worker_subnet_cidr"], [control])
        self.control_subnet_id, self.worker_subnet_id, self.last = control.id, worker.id, worker
        self.register_outputs(
            {
                "network_id": self.network_id,
                "control_subnet_id": self.control_subnet_id,
                "worker_subnet_id": self.worker_subnet_id,
            }
        )
