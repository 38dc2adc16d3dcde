"""Declares the private network of a cluster, with a subnet for each role."""

from functools import partial
from ipaddress import IPv4Network
from typing import Unpack, cast

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.common.facts import naming
from oxide_components.common.formats.urns import name_of
from oxide_components.engine.stack_traces import without_stack_traces
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.outputs import input_of

from .arguments.given import NO_ARGS, given_arguments
from .arguments.spec_types import NetworkSpec
from .base.part import Part
from .guards.moved import refuse_if_moved
from .guards.shared_network import claim_subnet


class Network(Part):
    """
    A Hetzner network with one subnet for the control planes and one for the workers.

        network = Network("network", pod_cidr="10.0.128.0/17")

    `pod_cidr` cannot change later, and limits the number of nodes.
    """

    type_token = naming.TYPE_NETWORK
    _default_urn: pulumi.Output[str] | None = None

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
        args: NetworkSpec = NO_ARGS,
        opts: pulumi.ResourceOptions | None = None,
        *,
        protect: bool = False,
        **keywords: Unpack[NetworkSpec],
    ) -> None:
        """
        Args:
            protect: Whether Pulumi rejects the deletion of the network. The setting
                `deletion_protection` also enables this protection.
        """
        self._is_protected = protect
        spec = given_arguments(f"Network {name}", args, keywords, standalone_key="network_zone")
        super().__init__(name, opts, spec)

    def succeed(self, default_urn: pulumi.Output[str]) -> None:
        """Take over the resources of the cluster's default `Network`. For Oxide's internal use."""
        self._default_urn = default_urn

    def declare(self, config: ClusterConfig) -> None:
        """Declare the network and its subnets. For Oxide's internal use."""
        name = self.pulumi_resource_name
        network = None
        if existing_id := input_of(config.network, lambda resolved: resolved.id):
            self.network_id = pulumi.Output.from_input(cast("pulumi.Input[int]", existing_id))
        else:
            network = self._network(config)
            self.network_id = network.id.apply(int)
        # Create the route and the subnets one after another. Hetzner allows one change to a network
        # at a time, and the provider waits longer with each retry.
        before: list[pulumi.Resource] = []
        if nat_gateway := config.network.nat_gateway:
            route = hcloud.NetworkRoute(
                f"{name}-nat",
                network_id=self.network_id,
                destination="0.0.0.0/0",
                gateway=str(nat_gateway),
                # Hetzner deletes the routes and subnets of a network together with it.
                opts=self.child_options(deleted_with=network),
            )
            before = [route]

        def subnet(
            role: str, cidr: IPv4Network, after: list[pulumi.Resource]
        ) -> hcloud.NetworkSubnet:
            claim = partial(claim_subnet, config.cluster_name, cidr)
            return hcloud.NetworkSubnet(
                f"{name}-{role}",
                network_id=self.network_id if network else self.network_id.apply(claim),
                type="cloud",
                ip_range=str(cidr),
                network_zone=config.network_zone,
                opts=self.child_options(
                    depends_on=after,
                    deleted_with=network,
                    aliases=self._aliases_in_default(f"-{role}"),
                ),
            )

        control = subnet("control", config.network.control_plane_subnet, before)
        worker = subnet("worker", config.network.worker_subnet, [control])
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

    def _aliases_in_default(self, suffix: str = "") -> list[pulumi.Output[pulumi.Alias]]:
        if self._default_urn is None:
            return []
        return [
            self._default_urn.apply(
                lambda urn: pulumi.Alias(name=name_of(urn) + suffix, parent=urn)
            )
        ]

    def _network(self, config: ClusterConfig) -> hcloud.Network:
        # Users may enable these options directly at Hetzner. After a refresh, the provider would
        # otherwise disable them again.
        ignored = ["delete_protection", "expose_routes_to_vswitch"]
        protect = config.deletion_protection or self._is_protected
        network = hcloud.Network(
            self.pulumi_resource_name,
            name=config.cluster_name,
            ip_range=str(config.network.cidr),
            labels=naming.labels(config.cluster_name),
            opts=self.child_options(
                protect=protect, ignore_changes=ignored, aliases=self._aliases_in_default()
            ),
        )
        refuse_if_moved(self, network, config.cluster_name)
        return network
