"""Finds the load balancers that have lost their Service."""

from collections.abc import Iterator, Sequence

from hcloud.load_balancers import BoundLoadBalancer
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.balancer_owner import Owner, is_in_subnets
from oxide_components.cluster.hetzner.cluster_network import ClusterNetwork
from oxide_components.cluster.hetzner.verify_objects import is_test_balancer
from oxide_components.common.facts import naming
from oxide_components.common.facts.hetzner_limits import BALANCER_NAME, SERVICE_LABEL

from .comparison import Comparison
from .inventory import HetznerInventory


def lost_balancers(comparison: Comparison) -> Iterator[tuple[BoundLoadBalancer, Owner]]:
    """Yield each with its owner, which is this cluster or unsure."""
    state = comparison.state
    for balancer in _without_service(comparison):
        for network in _networks(comparison, balancer):
            is_test = is_test_balancer(balancer, network.cluster_name, network.network_id)
            owner = network.owner_of(balancer, comparison.hetzner.other_servers)
            if owner is Owner.FOREIGN or is_test or str(balancer.id) in state.balancer_ids:
                continue
            is_declared = balancer.labels[SERVICE_LABEL] in state.services
            yield balancer, Owner.OURS if is_declared else owner


def _without_service(comparison: Comparison) -> Iterator[BoundLoadBalancer]:
    """Yield those of all cloud controllers' load balancers that none of the Services has."""
    balancers = [entry for entry in comparison.hetzner.balancers if SERVICE_LABEL in entry.labels]
    services = comparison.kubernetes.services
    uids = {service.uid for service in services}
    # Up to version 1.35, the controller keeps the old UID on a load balancer that it finds by name.
    served = {balancer.labels[SERVICE_LABEL] for balancer in balancers}
    names = {entry.annotations.get(BALANCER_NAME) for entry in services if entry.uid not in served}
    for balancer in balancers:
        if balancer.labels[SERVICE_LABEL] not in uids and balancer.name not in names:
            yield balancer


def _networks(comparison: Comparison, balancer: BoundLoadBalancer) -> list[ClusterNetwork]:
    """Only the state has the cluster's subnets. Without it, count each that may be one of them."""
    if network := comparison.state.network:
        return [network]
    linked = {str(link.network.id) for link in balancer.private_net}
    return [
        ClusterNetwork(
            cluster_name=owner.cluster,
            network_id=owner.network_id,
            subnets=_possible_subnets(comparison.hetzner, owner.network_id, balancer),
        )
        for owner in comparison.owners
        if owner.network_id in linked
    ]


def _possible_subnets(
    hetzner: HetznerInventory, network_id: str, balancer: BoundLoadBalancer
) -> Sequence[str]:
    subnets = hetzner.subnets_of(network_id)
    servers = hetzner.own_servers.values()
    # Targets show the owner in any subnet. Load balancers get their address in the workers' subnet,
    # which only a worker shows.
    if any(target.server for target in balancer.targets or ()) or not any(map(_is_worker, servers)):
        return subnets
    return [
        subnet
        for subnet in subnets
        if any(is_in_subnets(server, int(network_id), [subnet]) for server in servers)
    ]


def _is_worker(server: BoundServer) -> bool:
    """An autoscaled server does not count, because it joins the network only after its start."""
    pool = server.labels.get(naming.LABEL_POOL, naming.CONTROL_PLANE_POOL)
    return pool != naming.CONTROL_PLANE_POOL and naming.NODE_GROUP_LABEL not in server.labels
