"""Declares the private network of a cluster, with a subnet for each role."""

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.common.facts import naming
from oxide_components.engine.stack_traces import without_stack_traces

from .arguments.spec_types import NetworkSpec
from .arguments.standalone_args import NetworkArgs
from .base.part import Part
from .guards.moved import refuse_if_moved
from .standalone.forms import is_composed, validated


class Network(Part):
    """
    A Hetzner network with one subnet for the control planes and one for the workers.

        network = Network("network", {"pod_cidr": "10.0.128.0/17"})

    `pod_cidr` cannot change later, and its default has room for only 32 nodes.
    """

    _type_token = naming.TYPE_NETWORK

    network_id: pulumi.Output[int]
    """ID of the network."""
    control_subnet_id: pulumi.Output[str]
    """ID of the control planes' subnet."""
    worker_subnet_id: pulumi.Output[str]
    """ID of the workers' subnet."""
    last: pulumi.Resource
    """The child resource that is created last. Depend on it to wait for the whole network."""

    @without_stack_traces
    def __init__(
        self,
        name: str,
        args: NetworkSpec,
        opts: pulumi.ResourceOptions | None = None,
        *,
        protect: bool = False,
    ) -> None:
        """
        Args:
            protect: Whether Pulumi rejects the deletion of the network. The setting
                `deletion_protection` also enables this protection.
        """
        self._is_protected = protect
        if is_composed(f"Network {name}", args, NetworkSpec, NetworkArgs):
            super().__init__(name, opts, args)
        else:
            standalone = validated(f"Network {name}", args, NetworkArgs)
            super().__init__(name, opts)
            self.declare(standalone)

    def declare(self, args: NetworkArgs, *, protect: bool = False) -> None:
        """Declare the network and its subnets. For Oxide's internal use."""
        name = self.pulumi_resource_name
        network = None
        if existing_id := args.get("network_id"):
            self.network_id = pulumi.Output.from_input(existing_id)
        else:
            network = self._network(args, protect=protect or self._is_protected)
            self.network_id = network.id.apply(int)
        # Create the route and the subnets one after another. Hetzner allows one change to a network
        # at a time, and the provider waits longer with each retry.
        before: list[pulumi.Resource] = []
        if nat_gateway := args.get("nat_gateway"):
            route = hcloud.NetworkRoute(
                f"{name}-nat",
                network_id=self.network_id,
                destination="0.0.0.0/0",
                gateway=nat_gateway,
                # Hetzner deletes the routes and subnets of a network together with it.
                opts=self.child_options(deleted_with=network),
            )
            before = [route]

        def subnet(role: str, cidr: str, after: list[pulumi.Resource]) -> hcloud.NetworkSubnet:
            return hcloud.NetworkSubnet(
                f"{name}-{role}",
                network_id=self.network_id,
                type="cloud",
                ip_range=cidr,
                network_zone=args["network_zone"],
                opts=self.child_options(depends_on=after, deleted_with=network),
            )

        control = subnet("control", args["control_subnet_cidr"], before)
        worker = subnet("worker", args["worker_subnet_cidr"], [control])
        self.control_subnet_id = control.id
        self.worker_subnet_id = worker.id
        self.last = worker
        self.register_outputs(
            {
                "network_id": self.network_id,
                "control_subnet_id": self.control_subnet_id,
                "worker_subnet_id": self.worker_subnet_id,
            }
        )

    def _network(self, args: NetworkArgs, *, protect: bool) -> hcloud.Network:
        # Users may enable these options directly at Hetzner. After a refresh, the provider would
        # otherwise disable them again.
        ignored = ["delete_protection", "expose_routes_to_vswitch"]
        network = hcloud.Network(
            self.pulumi_resource_name,
            name=args["cluster_name"],
            ip_range=args["cidr"],
            labels=naming.labels(args["cluster_name"]),
            opts=self.child_options(protect=protect, ignore_changes=ignored),
        )
        refuse_if_moved(self, network, args["cluster_name"])
        return network
