"""
Decides which objects of the cluster's Kubernetes controllers a destroy deletes, and deletes them.

Pulumi does not track these load balancers, routes, volumes and autoscaled servers.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import field
from functools import cache
from ipaddress import IPv4Network

from hcloud.load_balancers import BoundLoadBalancer
from hcloud.networks import Network, NetworkRoute
from hcloud.volumes import BoundVolume

from oxide_components.clients.hetzner.api import HetznerObject, unless_gone
from oxide_components.clients.hetzner.balancer_owner import Owner
from oxide_components.clients.hetzner.client import ERRORS
from oxide_components.cluster.hetzner.address_swap import unfinished_swaps
from oxide_components.cluster.hetzner.cluster_network import ClusterNetwork
from oxide_components.cluster.hetzner.deletion_refusals import is_protected
from oxide_components.cluster.hetzner.project import (
    Project,
    autoscaled,
    remove_server,
)
from oxide_components.cluster.hetzner.verify_objects import is_test_balancer
from oxide_components.cluster.state.stack_objects import read_stack_objects
from oxide_components.cluster.storage.kept_volumes import kept_volumes
from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL
from oxide_components.common.process.progress import (
    comes_true,
    is_interrupted,
    log_info,
    log_progress,
    log_warning,
)
from oxide_components.engine.properties import record
from oxide_components.errors import OxideError

DETACH_TIMEOUT = 60.0
"""Seconds to wait for Hetzner to detach a volume from a deleted server."""

GONE_TIMEOUT = 30.0
"""Seconds for which Hetzner may still list a deleted server."""


@record
class CloudCleanupProps(ClusterNetwork):
    """Settings that determine which Hetzner objects a destroy cleans up."""

    pod_cidr: str
    """
    The cluster's pod CIDR. It is used to recognize the cluster's routes in the Hetzner network:
    only routes whose destination is inside this CIDR are considered for deletion.
    """
    route_prefix_length: int | None = None
    """
    Prefix length of each node's pod CIDR. Only network routes whose destination has this prefix
    length are deleted. The value is 0 if the cluster does not use native routing, and None if an
    older Oxide release wrote the state.
    """
    delete_volumes: bool
    """Whether a destroy also deletes the cluster's volumes."""
    encrypted_volumes: bool = False
    """Whether the cluster has a storage class for encrypted volumes."""
    is_protected: bool | None = field(default=None, compare=False)
    """The setting `deletionProtection`. `protections` reads it from the inputs of each run."""


def destroyed_balancers(project: Project, network: ClusterNetwork) -> list[BoundLoadBalancer]:
    """
    Return the Services' load balancers that a destroy deletes, or detaches if they are protected.

    Without the cluster's servers, its own can look unsure. So those count too, and `DestroyGuard`
    has refused the destroy for any that was unsure before.
    """
    others = [server for server in project.all("server") if not project.owns(server)]
    return [
        balancer
        for balancer in project.all("load balancer", SERVICE_LABEL)
        if network.owner_of(balancer, others) is not Owner.FOREIGN
        or is_test_balancer(balancer, network.cluster_name, network.network_id)
    ]


class Leftovers:
    """A cluster's load balancers, routes and volumes at Hetzner that Pulumi does not manage."""

    def __init__(self, project: Project, props: CloudCleanupProps) -> None:
        self._project = project
        self._props = props
        self._urn = props.urn
        self._network = project.network(int(props.network_id))
        self._balancers = destroyed_balancers(project, props)
        self._volumes = project.volumes(int(props.network_id))
        self._kept = kept_volumes(self._volumes, delete_volumes=props.delete_volumes)

    def announce(self) -> None:
        """Log which load balancers and volumes a destroy would delete or keep."""
        for balancer in self._balancers:
            fate = "will be deleted with the cluster"
            if is_protected(balancer):
                fate = "is protected: it will be kept, and detached from the cluster's network"
            log_info(self._urn, f"load balancer {balancer.name} {fate}")
        why = "protected" if self._props.delete_volumes else "deleteVolumes"
        for volume in self._volumes:
            fate = f"kept ({why})" if volume in self._kept else "deleted"
            log_info(self._urn, f"volume {_volume(volume)} will be {fate}")

    def clear(self) -> list[str]:
        """
        Delete the cluster's load balancers, routes and volumes, and return an error message for
        each deletion that failed.

        Objects with delete protection are kept. Volumes are deleted only if `delete_volumes` is
        set, except for the one that `oxide verify` may have left.
        """
        failures: list[str] = []
        for balancer in self._balancers:
            with _noted(failures, f"load balancer {balancer.name} of a Service"):
                self._clear_balancer(balancer)
        failures += self._clear_routes()
        # An interrupted `oxide replace --new-address` leaves primary IPs that the state lacks.
        for address in (swap.address for swap in unfinished_swaps(self._project)):
            if not (address.assignee_id or is_protected(address)):
                with _noted(failures, f"primary IP {address.name}"):
                    address.delete()
        for volume in self._volumes:
            if volume not in self._kept:
                with _noted(failures, f"volume {_volume(volume)}"):
                    self._delete_volume(volume)
        if self._kept:
            self._report_kept()
        return failures

    def _clear_balancer(self, balancer: BoundLoadBalancer) -> None:
        name = f"load balancer {balancer.name} of a Service"
        if is_protected(balancer):
            network = Network(id=int(self._props.network_id))
            balancer.detach_from_network(network).wait_until_finished()
            log_warning(
                self._urn,
                f"{name} is protected against deletion: it is kept with its address "
                f"{balancer.public_net.ipv4.ip}, and is still billed. It was detached from the "
                "cluster's network",
            )
            return
        # Wait until its IP in the subnet is released, because the subnets are deleted next.
        balancer.delete().action.wait_until_finished()
        log_info(self._urn, f"deleted {name}")

    def _clear_routes(self) -> list[str]:
        """Delete the routes that the cloud controller has created for native routing."""
        if self._network is None:
            return []
        props = self._props
        failures = []
        routes = [
            route
            for route in self._network.routes or ()
            if IPv4Network(route.destination).subnet_of(IPv4Network(props.pod_cidr))
            and props.has_address(route.gateway)
        ]
        if props.route_prefix_length is None and routes and not self._project.owns(self._network):
            self._report_kept_routes(routes)
        # A prefix length of 0 or None matches no route, so nothing is deleted.
        size = props.route_prefix_length
        routes = [route for route in routes if IPv4Network(route.destination).prefixlen == size]
        for route in routes:
            try:
                self._network.delete_route(route).wait_until_finished()
            except ERRORS as error:
                failures.append(f"route to {route.destination}: Hetzner: {error}; remove it")
        if routes and not failures:
            log_info(self._urn, f"deleted {len(routes)} routes to pods")
        return failures

    def _report_kept_routes(self, routes: Sequence[NetworkRoute]) -> None:
        commands = (
            f"hcloud network remove-route --destination {route.destination} --gateway {route.gateway} "
            f"{self._props.network_id}"
            for route in routes
        )
        log_warning(
            self._urn,
            "the network's routes into podCidr are kept, because the state does not record whether "
            "this cluster created them. If the cluster used native routing, delete the routes: "
            f"`{' && '.join(commands)}`",
        )

    def _delete_volume(self, volume: BoundVolume) -> None:
        log_progress(self._urn, f"waiting for volume {volume.name} to be detached")
        volumes = self._project.client.volumes
        # Ignore errors here: the deletion below reports them.
        with suppress(*ERRORS):
            comes_true(lambda: not volumes.get_by_id(volume.id).server, DETACH_TIMEOUT)
        volume.delete()
        log_info(self._urn, f"deleted volume {_volume(volume)}")

    def _report_kept(self) -> None:
        names = ", ".join(map(_volume, self._kept))
        ids = " ".join(str(volume.id) for volume in self._kept)
        log_warning(
            self._urn,
            f"these volumes were kept and are still billed: {names}. Delete those that you do not "
            f"need: hcloud volume delete {ids}",
        )


def remaining_servers(project: Project, props: ClusterNetwork) -> list[HetznerObject]:
    """Wait until the cluster's subnets are empty, and return the servers that do not leave."""
    stack = cache(lambda: read_stack_objects(props.urn))

    def servers() -> list[HetznerObject]:
        inside = [server for server in project.all("server") if props.has(server)]
        # Pulumi can delete the program's other servers later, for example a bastion host whose
        # IP address is in a firewall rule.
        return [
            ("server", server)
            for server in inside
            if project.owns(server) or not stack().will_leave("server", server)
        ]

    return [] if comes_true(lambda: not servers(), GONE_TIMEOUT, 2) else servers()


def remove_autoscaled(project: Project, props: ClusterNetwork) -> None:
    """
    Delete the servers that the cluster autoscaler created, and repeat until Hetzner lists no more.

    One pass may not be enough: a server that the autoscaler has only just requested may be locked,
    or may appear in the list later.
    """
    network_id = int(props.network_id)
    removed: set[int] = set()
    # Skip deleted servers, which Hetzner still lists for a few seconds.
    while servers := [
        server for server in autoscaled(project.servers(), network_id) if server.id not in removed
    ]:
        for server in servers:
            if is_interrupted():
                raise OxideError(f"interrupted before {server.name} was deleted")
            log_progress(props.urn, f"deleting {server.name}")
            remove_server(server)
            removed.add(server.id)


@contextmanager
def _noted(failures: list[str], what: str) -> Iterator[None]:
    """
    Catch a Hetzner error in the `with` block, and append its message to `failures`.

    A "not found" error is ignored, because the object is already gone.
    """
    try:
        with unless_gone():
            yield
    except ERRORS as error:
        failures.append(f"{what}: Hetzner: {error}")


def _volume(volume: BoundVolume) -> str:
    return f"{volume.name} ({volume.size} GB)"
